/** Issues short-lived certificates with the `openssl` command. */

import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { createTempDirectory } from './server-process.ts';

/** The paths of a certificate and its private key. */
export interface CertificateFiles {
  readonly cert: string;
  readonly key: string;
}

function request(name: string, ...options: readonly string[]): CertificateFiles {
  const directory = createTempDirectory();
  const [cert, key] = [join(directory, 'tls.crt'), join(directory, 'tls.key')];
  const command = 'req -x509 -nodes -days 2 -newkey ec -pkeyopt ec_paramgen_curve:P-256'.split(' ');
  const args = [...command, '-subj', `/CN=${name}`, '-out', cert, '-keyout', key, ...options];
  execFileSync('openssl', args, { stdio: 'pipe' });
  return { cert, key };
}

export function createAuthority(name: string): CertificateFiles {
  return request(name);
}

export function issueCertificate(
  { cert, key }: CertificateFiles,
  usage = 'serverAuth,clientAuth',
): CertificateFiles {
  return request('node', '-CA', cert, '-CAkey', key, '-addext', `extendedKeyUsage=${usage}`);
}
