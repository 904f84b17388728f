/** Loads the CA certificates that verify clients: `tls-ca-cert-file` and `tls-ca-cert-dir`. */
import { X509Certificate } from 'node:crypto';
import { readdirSync, readFileSync, statSync } from 'node:fs';
import { decodeLossless, encodeLossless } from '../../base/lossless-utf8.ts';

const certificateStart = /(?<=^|\xef\xbb\xbf)(?=-----BEGIN (?:TRUSTED |X509 )?CERTIFICATE-----)/m;
/** The names that `openssl rehash` creates. Redis ignores all other files in the directory. */
const hashedName = /^[0-9a-f]{8}\.\d+$/;

/**
 * Splits a PEM bundle into its certificates. Throws if there is none or one is damaged: Node.js
 * would silently ignore the damaged certificate and all that follow it.
 */
export function parseBundle(bundle: Buffer): Buffer[] {
  const [, ...blocks] = `\n${bundle.toString('latin1')}`.split(certificateStart);
  if (blocks.length === 0) throw new Error('no PEM certificate found');
  return blocks.map((block, index) => {
    const pem = Buffer.from(block, 'latin1');
    if (!isCertificate(pem)) throw new Error(`certificate ${index + 1} is damaged`);
    return pem;
  });
}

export function isCertificate(bytes: Buffer): boolean {
  try {
    return bytes.includes('-----BEGIN') && new X509Certificate(bytes).raw.length > 0;
  } catch {
    return false;
  }
}

/** OpenSSL accepts a chain only if it ends at a self-signed certificate, or at one marked as trusted. */
export function isTrustAnchor(pem: Buffer): boolean {
  const { issuer, subject } = new X509Certificate(pem);
  return issuer === subject || pem.includes('BEGIN TRUSTED');
}

/**
 * A directory of CA certificates. As in Redis, only hashed names are trusted, and entries that are
 * not readable certificates are skipped. A directory that has certificates but no hashed names,
 * where Redis would trust nothing, is trusted as a whole for compatibility with earlier releases.
 */
export class CaDirectory {
  readonly #path: string;
  #hashedOnly = false;
  #listing = '';
  certificates: readonly Buffer[] = [];

  /** Throws if the directory cannot be listed. */
  constructor(path: string) {
    this.#path = path;
    this.refresh();
    this.#hashedOnly ||= this.certificates.length === 0;
  }

  /** Reloads the certificates, and returns true, if entries were added or removed. */
  refresh(): boolean {
    const names = readdirSync(encodeLossless(this.#path), 'buffer').map(decodeLossless);
    const listing = names.join('/');
    if (listing === this.#listing) return false;
    this.#listing = listing;
    const hashed = names.filter((name) => hashedName.test(name));
    // Never switch back: removing the last link must not make the other files trusted.
    this.#hashedOnly ||= hashed.length > 0;
    this.certificates = (this.#hashedOnly ? hashed : names).flatMap((name) => this.#read(name));
    return true;
  }

  #read(name: string): readonly Buffer[] {
    const path = encodeLossless(`${this.#path}/${name}`);
    try {
      return statSync(path).isFile() ? parseBundle(readFileSync(path)) : [];
    } catch {
      return [];
    }
  }
}
