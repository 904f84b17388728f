/** The directives of TLS for clients, which are those of Redis. */
import { choice, integer, type Kind, type OwnDirective, word, yesNo } from './values.ts';

/** The oldest first. */
const versions = ['TLSv1', 'TLSv1.1', 'TLSv1.2', 'TLSv1.3'];

const protocols: Kind = {
  parse: (list) => {
    const wanted = list.flatMap((text) => text.split(/[\s,]+/)).filter((text) => text !== '');
    const found = versions.filter((name) =>
      wanted.some((text) => text.toLowerCase() === name.toLowerCase()),
    );
    return found.length === new Set(wanted).size ? found.join(' ') : undefined;
  },
  expects: `arguments are some of ${versions.join(', ')}`,
};

const certificateField: Kind = {
  parse: (list) =>
    ['off', 'CN', 'URI'].find((name) => name.toLowerCase() === list.join(' ').toLowerCase()),
  expects: 'argument(s) must be one of the following: CN, URI, off',
};

/** What later connections are greeted with. */
export const greetings: readonly (OwnDirective & { readonly mutable: true })[] = [
  {
    name: 'tls-cert-file',
    default: '',
    ...word,
    summary: 'Certificate of this server, in PEM, with those that lead to its root.',
  },
  { name: 'tls-key-file', default: '', ...word, summary: 'Private key of that certificate.' },
  { name: 'tls-key-file-pass', default: '', ...word, summary: 'Password of the private key.' },
  {
    name: 'tls-ca-cert-file',
    default: '',
    ...word,
    summary: 'Roots that certificates of clients must lead to.',
  },
  { name: 'tls-ca-cert-dir', default: '', ...word, summary: 'The same, as files of a directory.' },
  {
    name: 'tls-auth-clients',
    default: 'yes',
    ...choice('yes', 'no', 'optional'),
    summary: 'Whether clients must show a certificate.',
  },
  {
    name: 'tls-protocols',
    default: '',
    ...protocols,
    summary: 'Versions of TLS to take; empty: 1.2 and 1.3.',
  },
  { name: 'tls-ciphers', default: '', ...word, summary: 'Ciphers for TLS 1.2 and older.' },
  { name: 'tls-ciphersuites', default: '', ...word, summary: 'Ciphers for TLS 1.3.' },
  {
    name: 'tls-prefer-server-ciphers',
    default: 'no',
    ...yesNo,
    summary: 'Choose the cipher by the order here instead of the order of the client.',
  },
  {
    name: 'tls-dh-params-file',
    default: '',
    ...word,
    summary: 'Parameters for ciphers with DHE; empty: well-known ones.',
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

export const tlsDirectives: readonly OwnDirective[] = [
  {
    name: 'tls-port',
    default: '0',
    ...integer(0, 65_535),
    summary: 'Port for clients with TLS; 0 means none. With `port 0` there is no other one.',
  },
  ...greetings,
  {
    name: 'tls-auth-clients-user',
    default: 'off',
    ...certificateField,
    mutable: true,
    summary: 'Log clients in as the user that this field of their certificate names: CN or URI.',
  },
];
