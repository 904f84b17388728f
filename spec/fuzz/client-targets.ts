/** Fuzz targets for client input, including input from unauthenticated clients. */
import { RedisError } from '../../lib/base/errors.ts';
import { createContextCodec } from '../../lib/model/causal/context.ts';
import { splitInline } from '../../lib/redis/resp/inline.ts';
import { ProtocolError, type Request, RequestReader } from '../../lib/redis/resp/resp-reader.ts';
import { encodeRequest } from '../support/raw-client.ts';
import { generateArray, hashes, ringKey, vectors } from './samples.ts';
import { type DecodedStream, type FuzzTarget, streamTarget, tamperProofTarget } from './target.ts';

const maxBulkBytes = 1024 * 1024;

function readRequests(pieces: readonly Buffer[]): DecodedStream {
  const reader = new RequestReader(maxBulkBytes);
  const requests: Request[] = [];
  for (const piece of pieces) {
    reader.push(piece);
    for (let next = reader.next(); next !== undefined; next = reader.next()) {
      if (next instanceof ProtocolError) return { items: requests, error: next.text };
      requests.push(next);
    }
    reader.retain();
  }
  return { items: requests };
}

const tiny = (count: number): Buffer => encodeRequest(...generateArray(count, () => 'a'));

const inlines = [
  'SET key value\r\n',
  'SET "a\\x41\\n\\"b" \'it\\\'s\'\r\n',
  '\r\n  PING\n',
] as const;

const contexts = createContextCodec(ringKey, hashes);
const key = Buffer.from('cart:7');

export const clientTargets: readonly FuzzTarget[] = [
  streamTarget(
    'requests',
    [
      ...inlines.map((text) => Buffer.from(text)),
      encodeRequest('SET', 'key', 'value', 'EX', '10'),
      Buffer.concat([encodeRequest('GET', 'key'), encodeRequest('GET', 'key'), tiny(20)]),
      tiny(200),
    ],
    readRequests,
    tiny,
  ),
  {
    name: 'inline',
    corpus: inlines.map((text) => Buffer.from(text.trimEnd())),
    errors: [],
    read: splitInline,
    sized: (count) => Buffer.from('a "b" '.repeat(count)),
  },
  tamperProofTarget(
    'context',
    vectors.map((vv) => Buffer.from(contexts.seal(0, key, vv))),
    (text) => contexts.open(text),
    [RedisError],
  ),
];
