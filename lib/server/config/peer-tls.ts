/** Loads the certificates for `tls-cluster`, and rejects those that peers would not accept. */

import { X509Certificate } from 'node:crypto';
import type { SecureContextOptions } from 'node:tls';
import type { PeerTls } from '../../cluster/transport/tls-sockets.ts';
import { ConfigError } from './config.ts';
import { parseBundle } from './tls-authorities.ts';
import { loadOutgoingTlsOptions, loadTlsOptions, type TlsSettings } from './tls-options.ts';

const keyUsageIds = { serverAuth: '1.3.6.1.5.5.7.3.1', clientAuth: '1.3.6.1.5.5.7.3.2' } as const;

/** Returns undefined if `tls-cluster` is off. Throws a `ConfigError`. */
export function loadPeerTls(config: TlsSettings, nowMs: number): PeerTls | undefined {
  const mode = config.text('tls-cluster');
  if (mode === 'no') return undefined;
  const outgoing = loadOutgoingTlsOptions(config, 'tls-cluster');
  const incoming = loadTlsOptions(config, 'tls-cluster');
  const outgoingName = config.text('tls-client-cert-file')
    ? 'tls-client-cert-file'
    : 'tls-cert-file';
  for (const [name, defect] of [
    ['tls-cert-file', findDefect(incoming, 'serverAuth', nowMs)],
    [outgoingName, findDefect(outgoing, 'clientAuth', nowMs)],
  ]) {
    if (defect !== undefined)
      throw new ConfigError(`${name}: tls-cluster cannot use a certificate that ${defect}`);
  }
  return { isRequired: mode === 'yes', incoming, outgoing };
}

function findDefect(
  { cert, ca = [] }: SecureContextOptions,
  usage: keyof typeof keyUsageIds,
  nowMs: number,
): string | undefined {
  const pem = Buffer.from(String(cert));
  const { validFrom, validTo, keyUsage } = new X509Certificate(pem);
  if (Date.parse(validTo) < nowMs) return `expired on ${validTo}`;
  if (Date.parse(validFrom) > nowMs) return `is not valid before ${validFrom}`;
  if (keyUsage?.includes(keyUsageIds[usage]) === false)
    return `lacks the extended key usage ${usage}`;
  const chain = parseBundle(pem).map((block) => new X509Certificate(block));
  const keys = [ca].flat().map((block) => new X509Certificate(block).publicKey);
  const isTrusted = chain.some((certificate) => keys.some((key) => certificate.verify(key)));
  return isTrusted ? undefined : 'no CA in tls-ca-cert-file or tls-ca-cert-dir has signed';
}
