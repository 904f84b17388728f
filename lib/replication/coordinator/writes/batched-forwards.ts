/**
 * Forwards plain SETs to their coordinators in batches. All SETs for a member in one tick share a
 * message, as replicated writes do (batched-writes.ts). The receiver executes them independently
 * and responds once all have completed.
 *
 *   request  = for each: varint length | `forward` request
 *   response = for each: u8 outcome; then for each: varint length | result or error text
 */
import { ByteReader } from '../../../base/byte-reader.ts';
import { ByteWriter } from '../../../base/byte-writer.ts';
import { emptyBytes } from '../../../base/bytes.ts';
import { Deferred, type MaybePromise, runWithCallbacks } from '../../../base/maybe-promise.ts';
import { PeerError, refusalText } from '../../../cluster/transport/transport.ts';
import { coordinatorKinds } from '../common/peer-kinds.ts';
import {
  type BatchedRequest,
  type BatchTarget,
  RequestBatcher,
  type RequestBatcherDeps,
} from '../common/request-batcher.ts';

/** Maximum size of a batched request. A larger request would delay the others in its batch. */
export const maxBatchedForwardBytes = 8 * 1024;

const outcomes = { done: 0, refused: 1 } as const;

export class BatchedForwards {
  readonly #requests: RequestBatcher;

  constructor(deps: RequestBatcherDeps) {
    this.#requests = new RequestBatcher(deps, coordinatorKinds.forwardAll);
  }

  /** Like `transport.call`, but sends `body` as part of a batch. */
  send(member: number, body: Buffer): Deferred<Buffer> {
    const forwarded = new BatchedForward(body);
    this.#requests.add(member, forwarded);
    return forwarded.response;
  }
}

class BatchedForward implements BatchedRequest {
  readonly response = new Deferred<Buffer>();
  readonly #body: Buffer;

  constructor(body: Buffer) {
    this.#body = body;
  }

  writeTo(body: ByteWriter): void {
    body.lengthPrefixed(this.#body);
  }

  onResponse(_asked: BatchTarget, outcome: number, more: ByteReader): void {
    const bytes = more.bytes(more.varint());
    if (outcome === outcomes.done) this.response.resolve(bytes);
    else this.response.reject(new PeerError('refused', bytes.toString()));
  }

  /** Forwards are never hedged, because two coordinators would then execute the write. */
  onSlow(): void {}

  onFailure(_asked: BatchTarget, error: unknown): void {
    this.response.reject(error);
  }
}

/** Handles a batch by calling `execute` with each request in order, as a view into `body`. */
export function handleForwardBatch(
  body: Buffer,
  execute: (request: Buffer) => MaybePromise<Buffer>,
): MaybePromise<Buffer> {
  const reader = new ByteReader('a batch of forwarded writes', body);
  const response = new Deferred<Buffer>();
  const codes: number[] = [];
  const results: Buffer[] = [];
  let open = 1;
  const end = (): void => {
    open -= 1;
    if (open === 0) response.resolve(encodeResponses(codes, results));
  };
  while (!reader.isAtEnd) {
    const at = codes.length;
    const request = reader.bytes(reader.varint());
    codes.push(outcomes.done);
    results.push(emptyBytes);
    open += 1;
    runWithCallbacks(
      () => execute(request),
      (result) => {
        results[at] = result;
        end();
      },
      (error) => {
        const text = refusalText(error);
        if (text === undefined) response.reject(error);
        codes[at] = outcomes.refused;
        results[at] = Buffer.from(text ?? '');
        end();
      },
    );
  }
  end();
  return response;
}

function encodeResponses(codes: readonly number[], results: readonly Buffer[]): Buffer {
  const bytes = results.reduce((sum, { length }) => sum + length, 0);
  const writer = new ByteWriter(codes.length * 4 + bytes);
  for (const code of codes) writer.byte(code);
  for (const result of results) writer.lengthPrefixed(result);
  return writer.finish();
}
