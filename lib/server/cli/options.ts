/** The options that several commands share. */

import { type Command, InvalidArgumentError, Option } from 'commander';
import { type Endpoint, type EndpointFlags, resolveEndpoint } from './endpoint.ts';
import type { TerminalFlags } from './terminal.ts';

export interface GlobalFlags extends EndpointFlags, TerminalFlags {
  /** Both in seconds. */
  readonly timeout?: number;
  readonly replyTimeout?: number;
}

export type Environment = { readonly [name: string]: string | undefined };

export const defaultReplyTimeoutSeconds = 10;

/** launch/invocation.ts must list these options too. */
export function addGlobalOptions(program: Command): Command {
  return program
    .option('-h, --host <host>', 'host of any node (default: 127.0.0.1)')
    .option('-p, --port <port>', 'client port of that node (default: 6379)')
    .option('-s, --socket <path>', 'Unix socket, instead of a host and port')
    .option('-u, --uri <url>', 'redis[s]://[[user]:password@]host[:port]')
    .option('--user <name>', 'ACL user')
    .option('-a, --pass <password>', 'password (default: $REDISCLI_AUTH)')
    .option('--tls', 'connect with TLS')
    .option('--cacert <file>', 'certificate authority to trust')
    .option('--cert <file>', 'client certificate')
    .option('--key <file>', 'private key of the client certificate')
    .option('--sni <name>', 'server name to request and verify')
    .option('--insecure', "do not verify the server's certificate")
    .option(
      '-t, --reply-timeout <seconds>',
      `time to wait for a silent server (default: ${defaultReplyTimeoutSeconds})`,
      parseSeconds,
    )
    .option('--timeout <seconds>', 'time limit of the whole command; 0 for none', parseSeconds)
    .option('--json', 'print the result as JSON, without progress')
    .option('-y, --yes', 'do not ask for confirmation')
    .addOption(new Option('--no-auth-warning').hideHelp());
}

export interface SourceFlags {
  readonly sourceCacert?: string;
  readonly sourceCert?: string;
  readonly sourceKey?: string;
  readonly sourceSni?: string;
  readonly sourceInsecure?: boolean;
}

/** Adds the TLS options for a Redis server that the tool itself connects to. */
export function addSourceOptions(command: Command): Command {
  return command
    .option('--source-cacert <file>', 'like --cacert, for the source')
    .option('--source-cert <file>', 'like --cert, for the source')
    .option('--source-key <file>', 'like --key, for the source')
    .option('--source-sni <name>', 'like --sni, for the source')
    .option('--source-insecure', 'like --insecure, for the source');
}

/** The ring's credentials are never used for the source. */
export function resolveSource(uri: string, flags: SourceFlags, env: Environment): Endpoint {
  const { sourceCacert: cacert, sourceCert: cert, sourceKey: key } = flags;
  const { sourceSni: sni, sourceInsecure: insecure } = flags;
  return resolveEndpoint({ uri, cacert, cert, key, sni, insecure }, env['REDISCLI_SOURCE_AUTH']);
}

const secondsPerUnit: { readonly [unit: string]: number } = { ms: 0.001, s: 1, m: 60, h: 3600 };
/** Longer timers overflow. */
const maxSeconds = 24 * 24 * 3600;

export function parseSeconds(text: string): number {
  const [, amount, unit = 's'] = /^(\d*\.?\d+)(ms|s|m|h)?$/.exec(text.trim().toLowerCase()) ?? [];
  if (amount === undefined)
    throw new InvalidArgumentError('Use a duration such as 30, 0.5 or 10m.');
  return Math.min(maxSeconds, Number(amount) * (secondsPerUnit[unit] ?? 1));
}

export function parseCount(text: string): number {
  if (!/^\d{1,9}$/.test(text)) throw new InvalidArgumentError('Use a whole number.');
  return Number(text);
}
