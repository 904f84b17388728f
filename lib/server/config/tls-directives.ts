/** TLS directives for clients and peers. Their names are the same as in Redis. */

import {
  choice,
  type DirectiveValueType,
  integer,
  type SupportedDirective,
  word,
  yesNo,
} from './values.ts';

/** Protocol versions, oldest first. */
const versions = ['TLSv1', 'TLSv1.1', 'TLSv1.2', 'TLSv1.3'];

const protocols: DirectiveValueType = {
  parse: (list) => {
    const wanted = list.flatMap((text) => text.split(/[\s,]+/)).filter((text) => text !== '');
    const found = versions.filter((name) =>
      wanted.some((text) => text.toLowerCase() === name.toLowerCase()),
    );
    return found.length === new Set(wanted).size ? found.join(' ') : undefined;
  },
  expects: `arguments must be one or more of the following: ${versions.join(', ')}`,
};

const certificateField: DirectiveValueType = {
  parse: (list) =>
    ['off', 'CN', 'URI'].find((name) => name.toLowerCase() === list.join(' ').toLowerCase()),
  expects: 'argument(s) must be one of the following: CN, URI, off',
};

/** Directives that configure the TLS handshake. Changes apply to new connections. */
export const tlsHandshakeDirectives: readonly (SupportedDirective & { readonly mutable: true })[] =
  [
    {
      name: 'tls-cert-file',
      default: '',
      ...word,
      summary: 'Server certificate and its intermediate certificates, in PEM format.',
    },
    {
      name: 'tls-key-file',
      default: '',
      ...word,
      summary: 'Private key of the server certificate.',
    },
    { name: 'tls-key-file-pass', default: '', ...word, summary: 'Password of the private key.' },
    {
      name: 'tls-client-cert-file',
      default: '',
      ...word,
      summary: 'Certificate for connections that this node opens; defaults to tls-cert-file.',
    },
    {
      name: 'tls-client-key-file',
      default: '',
      ...word,
      summary: 'Private key of tls-client-cert-file.',
    },
    {
      name: 'tls-client-key-file-pass',
      default: '',
      ...word,
      summary: 'Password of tls-client-key-file.',
    },
    {
      name: 'tls-ca-cert-file',
      default: '',
      ...word,
      summary: 'File of CA certificates used to verify clients and peers.',
    },
    {
      name: 'tls-ca-cert-dir',
      default: '',
      ...word,
      summary: 'Directory of CA certificates used to verify clients and peers.',
    },
    {
      name: 'tls-auth-clients',
      default: 'yes',
      ...choice('yes', 'no', 'optional'),
      summary: 'Whether clients must present a certificate.',
    },
    {
      name: 'tls-protocols',
      default: '',
      ...protocols,
      summary: 'Accepted TLS versions; empty means 1.2 and 1.3.',
    },
    { name: 'tls-ciphers', default: '', ...word, summary: 'Ciphers for TLS 1.2 and older.' },
    { name: 'tls-ciphersuites', default: '', ...word, summary: 'Ciphers for TLS 1.3.' },
    {
      name: 'tls-prefer-server-ciphers',
      default: 'no',
      ...yesNo,
      summary: 'Use the cipher preference of the server instead of the client.',
    },
    {
      name: 'tls-dh-params-file',
      default: '',
      ...word,
      summary: 'Diffie-Hellman parameters for DHE ciphers; empty selects well-known parameters.',
    },
    {
      name: 'tls-session-caching',
      default: 'yes',
      ...yesNo,
      summary: 'Let clients resume TLS sessions.',
    },
    {
      name: 'tls-session-cache-timeout',
      default: '300',
      ...integer(0, 2 ** 31 - 1),
      summary: 'Seconds for which a TLS session can be resumed.',
    },
  ].map((row) => ({ ...row, mutable: true }));

export const tlsDirectives: readonly SupportedDirective[] = [
  {
    name: 'tls-port',
    default: '0',
    ...integer(0, 65_535),
    summary: 'TLS port for clients; 0 disables TLS. Set `port 0` to disable plain TCP.',
  },
  ...tlsHandshakeDirectives,
  {
    name: 'tls-auth-clients-user',
    default: 'off',
    ...certificateField,
    mutable: true,
    summary: 'Log clients in as the user that this field of their certificate names: CN or URI.',
  },
];
