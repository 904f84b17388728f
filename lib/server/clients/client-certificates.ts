/** Validation of TLS client certificates, and the user names that they carry. */
import type { Socket } from 'node:net';
import { TLSSocket } from 'node:tls';

/**
 * Why the client must be refused, or undefined. With `tls-auth-clients optional` a client may omit
 * its certificate, but one that it presents must be valid; Node.js would accept any.
 */
export function certificateError(socket: TLSSocket, isRequired: boolean): string | undefined {
  // Node.js reports a resumed TLS 1.3 session as authorized even if it has no certificate.
  if (socket.getPeerCertificate()?.raw === undefined) {
    return isRequired ? 'no client certificate' : undefined;
  }
  return socket.authorized ? undefined : String(socket.authorizationError);
}

/** The candidate user names of a verified client. `field` is `tls-auth-clients-user`. */
export function certificateIdentities(socket: Socket, field: string): readonly string[] {
  if (field === 'off' || !(socket instanceof TLSSocket) || !socket.authorized) return [];
  const { subject, subjectaltname = '' } = socket.getPeerCertificate() ?? {};
  // Several common names arrive as an array. Redis uses the first.
  if (field === 'CN') return [subject?.CN ?? []].flat().slice(0, 1);
  // Node.js writes a name that contains a comma or a quote as a JSON string, with commas escaped.
  return subjectaltname
    .split(', ')
    .filter((name) => name.startsWith('URI:'))
    .map((name) => name.slice('URI:'.length))
    .map((uri) => (uri.startsWith('"') ? JSON.parse(uri) : uri));
}
