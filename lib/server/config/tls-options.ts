/** Builds and validates TLS options from the `tls-*` directives. */

import { constants, createPrivateKey, type KeyObject, X509Certificate } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { resolve } from 'node:path';
import {
  type ConnectionOptions,
  createSecureContext,
  DEFAULT_CIPHERS,
  type SecureContextOptions,
  type SecureVersion,
} from 'node:tls';
import { encodeLossless } from '../../base/lossless-utf8.ts';
import type { Timers } from '../../base/runtime/interfaces.ts';
import { missingRootHint, tryClientHandshake } from '../../cluster/transport/tls-trial.ts';
import type { TlsOptions } from '../clients/listeners.ts';
import { type Config, ConfigError } from './config.ts';
import { CaDirectory, isCertificate, isTrustAnchor, parseBundle } from './tls-authorities.ts';
import { tlsHandshakeDirectives } from './tls-directives.ts';

export type TlsSettings = Pick<Config, 'baseDirectory' | 'text'>;

/**
 * Makes CONFIG SET validate changes to the TLS handshake directives, and calls `onChange` after
 * each change.
 */
export function watchTlsConfig(config: Config, timers: Timers, onChange: () => void): void {
  config.addTrial(
    tlsHandshakeDirectives.map(({ name }) => name),
    (text) => tryClientSettings({ text, baseDirectory: config.baseDirectory }, timers),
  );
  for (const { name } of tlsHandshakeDirectives) {
    config.addValidator(name, (text) => {
      try {
        loadTlsOptions({ text, baseDirectory: config.baseDirectory });
        return undefined;
      } catch (error) {
        return error instanceof Error ? error.message : String(error);
      }
    });
    config.onChange(name, onChange);
  }
}

/** Returns why no client could connect, if that is the case. The trial client has no certificate. */
async function tryClientSettings(config: TlsSettings, timers: Timers): Promise<string | undefined> {
  const options = loadTlsOptions(config);
  const authorities = [options.ca ?? []].flat().map((pem) => Buffer.from(pem));
  if (options.requestCert && authorities.length > 0 && !authorities.some(isTrustAnchor))
    return `no client certificate could be verified: ${missingRootHint}`;
  const failure = await tryClientHandshake(options, timers);
  return failure && `a trial handshake failed: ${failure}`;
}

/**
 * Reads the certificate, key and CA files. Throws a `ConfigError` if they are missing or invalid.
 * `requiredBy` is the directive that needs them. Only an import can do without a certificate.
 */
export function loadTlsOptions(config: TlsSettings, requiredBy = 'tls-port'): TlsOptions {
  const text = (name: string): string => config.text(name);
  const resolvePath = (path: string): string => resolve(config.baseDirectory, path);
  const read = (name: string): Buffer | undefined => {
    const path = text(name);
    return path === ''
      ? undefined
      : orConfigError(name, () => readFileSync(encodeLossless(resolvePath(path))));
  };
  const readRequired = (name: string): Buffer => {
    const bytes = read(name);
    if (bytes === undefined) throw new ConfigError(`${requiredBy} requires ${name}`);
    return bytes;
  };
  const requestsClientCert = text('tls-auth-clients') !== 'no';
  const caPath = text('tls-ca-cert-dir');
  const directory =
    caPath === ''
      ? undefined
      : orConfigError('tls-ca-cert-dir', () => new CaDirectory(resolvePath(caPath)));
  const bundle = read('tls-ca-cert-file');
  const bundled = bundle ? orConfigError('tls-ca-cert-file', () => parseBundle(bundle)) : [];
  const roots = (): Buffer[] => [...bundled, ...(directory?.certificates ?? [])];
  if (requestsClientCert && bundle === undefined && directory === undefined) {
    throw new ConfigError(
      `${requiredBy} requires tls-ca-cert-file or tls-ca-cert-dir to verify client ` +
        'certificates; set one of them, or set tls-auth-clients no',
    );
  }
  const accepted = text('tls-protocols').split(' ') as SecureVersion[];
  const cert =
    requiredBy === 'tls-replication' ? read('tls-cert-file') : readRequired('tls-cert-file');
  const options: TlsOptions = {
    cert,
    // Decrypted here because a TLS context accepts only passphrases in UTF-8.
    key:
      cert &&
      loadPrivateKey(cert, readRequired('tls-key-file'), text('tls-key-file-pass')).export({
        type: 'pkcs8',
        format: 'pem',
      }),
    secureOptions: secureOptions(accepted, text('tls-session-caching') === 'yes'),
    sessionTimeout: Number(text('tls-session-cache-timeout')),
    ciphers: buildCipherList(text('tls-ciphersuites'), text('tls-ciphers')),
    honorCipherOrder: text('tls-prefer-server-ciphers') === 'yes',
    dhparam: read('tls-dh-params-file') ?? 'auto',
    requestCert: requestsClientCert,
    rejectUnauthorized: text('tls-auth-clients') === 'yes',
    // Set even when empty, or Node.js would trust its built-in public CAs.
    ca: roots(),
    refresh: () => {
      if (directory?.refresh()) latest = { ...options, ca: roots() };
      return latest;
    },
    ...(accepted[0] && { minVersion: accepted[0], maxVersion: accepted.at(-1) }),
  };
  let latest = options;
  const { ciphers } = options;
  orConfigError('tls-ciphers or tls-ciphersuites', () => createSecureContext({ ciphers }));
  orConfigError('TLS', () => createSecureContext(options));
  return options;
}

/**
 * Returns the options for connections that this node opens. As in Redis, it presents
 * `tls-client-cert-file` if that is set, and otherwise its server certificate.
 */
export function loadOutgoingTlsOptions(config: TlsSettings, requiredBy: string): ConnectionOptions {
  if (config.text('tls-ca-cert-file') === '' && config.text('tls-ca-cert-dir') === '') {
    throw new ConfigError(`${requiredBy} requires tls-ca-cert-file or tls-ca-cert-dir`);
  }
  const prefix = config.text('tls-client-cert-file') === '' ? 'tls-' : 'tls-client-';
  const rename = (names: string): string => names.replaceAll(/tls-(?=cert-file|key-file)/g, prefix);
  const text = (name: string): string => config.text(rename(name));
  try {
    const options: SecureContextOptions = loadTlsOptions(
      { text, baseDirectory: config.baseDirectory },
      requiredBy,
    );
    return { ...options, rejectUnauthorized: true };
  } catch (error) {
    throw error instanceof ConfigError ? new ConfigError(rename(error.message)) : error;
  }
}

/**
 * Returns the options for the link to an import's source. As in Redis, any certificate from the
 * configured CA is accepted. Without one, the host name must be certified by a public CA.
 */
export function loadSourceTlsOptions(config: TlsSettings): ConnectionOptions {
  if (config.text('tls-ca-cert-file') === '' && config.text('tls-ca-cert-dir') === '') return {};
  return {
    ...loadOutgoingTlsOptions(config, 'tls-replication'),
    checkServerIdentity: () => undefined,
  };
}

/**
 * Loads the private key and checks that it matches the certificate. OpenSSL's errors do not name
 * the file, and it accepts an RSA certificate with a key of another type, after which every
 * handshake fails.
 */
function loadPrivateKey(cert: Buffer, key: Buffer, passphrase: string): KeyObject {
  if (!isCertificate(cert)) throw new ConfigError('tls-cert-file: no PEM certificate found');
  let privateKey: KeyObject;
  try {
    privateKey = createPrivateKey({ key, passphrase: encodeLossless(passphrase) });
  } catch {
    throw new ConfigError(
      key.includes('ENCRYPTED')
        ? `tls-key-file: ${passphrase && 'another '}tls-key-file-pass is needed to read it`
        : 'tls-key-file: no PEM private key found',
    );
  }
  if (new X509Certificate(cert).checkPrivateKey(privateKey)) return privateKey;
  throw new ConfigError(
    'tls-key-file: the key does not match the first certificate in tls-cert-file',
  );
}

function secureOptions(accepted: readonly SecureVersion[], allowsResumption: boolean): number {
  // Renegotiation would let a client replace the certificate that was verified.
  let flags = constants.SSL_OP_NO_RENEGOTIATION;
  if (!allowsResumption) flags |= constants.SSL_OP_NO_TICKET;
  // `minVersion` and `maxVersion` cannot exclude a version between them.
  if (accepted[0] && !accepted.includes('TLSv1.1')) flags |= constants.SSL_OP_NO_TLSv1_1;
  if (accepted[0] && !accepted.includes('TLSv1.2')) flags |= constants.SSL_OP_NO_TLSv1_2;
  return flags;
}

/**
 * Combines the TLS 1.3 suites and the older ciphers, because Node.js takes a single list for all
 * versions.
 */
function buildCipherList(suites: string, older: string): string {
  const defaults = DEFAULT_CIPHERS.split(':');
  const isSuite = (name: string): boolean => name.startsWith('TLS_');
  return [
    suites || defaults.filter(isSuite).join(':'),
    older || defaults.filter((name) => !isSuite(name)).join(':'),
  ].join(':');
}

function orConfigError<T>(name: string, run: () => T): T {
  try {
    return run();
  } catch (error) {
    throw new ConfigError(`${name}: ${error instanceof Error ? error.message : error}`);
  }
}
