/** Parses the tool's command line, runs one command and reports its result. */

import { Command, CommanderError } from 'commander';
import { withoutPrefix } from '../../base/error-codes.ts';
import { S3Error } from '../launch/s3-store.ts';
import { toolCommands } from './commands.ts';
import { exitCodes, type Outcome, ToolError } from './errors.ts';
import { addGlobalOptions, type Environment, type GlobalFlags } from './options.ts';
import { type Streams, Terminal } from './terminal.ts';
import { type MakeAction, Tool, type ToolResult } from './tool.ts';

export interface ToolHost extends Streams {
  readonly env: Environment;
  /** Resolves when the user interrupts the command. */
  readonly interrupted?: Promise<void>;
}

const exitCodeHelp = `
Exit codes:
  0 success                           4 --timeout expired
  1 failed, degraded or different     5 the ring is unavailable
  2 invalid command line              6 not confirmed
  3 cannot connect or authenticate    7 verify could not compare every key`;

/** Returns the exit code. Rejects only if the tool has a bug. */
export async function runTool(args: readonly string[], host: ToolHost): Promise<number> {
  const program = addGlobalOptions(new Command('redynamo'))
    .description('Inspect and operate a Redynamo ring through any of its nodes.')
    .helpOption('--help', 'show this help')
    .configureHelp({ showGlobalOptions: true })
    .addHelpText('afterAll', exitCodeHelp)
    .exitOverride()
    .configureOutput({
      writeOut: (text) => host.stdout.write(text),
      writeErr: (text) => host.stderr.write(text),
      outputError: () => {},
    });
  // Replaced once the command line has been parsed.
  let terminal = new Terminal(host, { json: args.includes('--json') });
  let outcome: Outcome = 'ok';
  const action: MakeAction =
    (handler, defaults) =>
    async (...operands) => {
      const flags: GlobalFlags = { ...defaults, ...program.opts() };
      terminal = new Terminal(host, flags);
      const tool = new Tool(terminal, flags, host.env);
      try {
        const result = await Promise.race([cutOff(tool, flags, host), handler(tool, ...operands)]);
        terminal.printResult(result.json, result.lines);
        outcome = result.outcome ?? 'ok';
      } finally {
        await tool.end();
      }
    };
  for (const addCommand of toolCommands) addCommand(program, action);
  try {
    await program.parseAsync(args, { from: 'user' });
    return exitCodes[outcome];
  } catch (error) {
    if (error instanceof CommanderError && error.exitCode === 0) return exitCodes.ok;
    const failure = toToolError(error);
    terminal.printError(failure);
    return exitCodes[failure.outcome];
  }
}

/** Rejects when the command times out or is interrupted. */
function cutOff(
  tool: Tool,
  { timeout }: GlobalFlags,
  { interrupted }: ToolHost,
): Promise<ToolResult> {
  return new Promise((_, reject) => {
    const fail = (reason: string, outcome: Outcome): void =>
      reject(new ToolError([reason, tool.unfinished].filter(Boolean).join(': '), outcome));
    void interrupted?.then(() => fail('interrupted', 'failed'));
    if (!timeout) return;
    const timer = setTimeout(() => fail(`timed out after ${timeout} s`, 'timeout'), timeout * 1000);
    tool.onEnd(() => clearTimeout(timer));
  });
}

function toToolError(error: unknown): ToolError {
  if (error instanceof ToolError) return error;
  if (error instanceof S3Error) {
    const outcome = error.isConnectionFailure ? 'connection' : 'failed';
    return new ToolError(withoutPrefix(error.message), outcome);
  }
  if (error instanceof CommanderError) return new ToolError(usageMessage(error), 'usage');
  if (error instanceof Error && 'syscall' in error) return new ToolError(error.message);
  throw error;
}

/** Commander quotes the offending argument, which may contain a password. */
function usageMessage({ code, message }: CommanderError): string {
  if (code === 'commander.help') return 'expected one of the commands above';
  const text = message
    .replace(/^error: /, '')
    .replace(/('--[\w-]+=|'-\w(?!,)).+'/s, "$1...'")
    .replace(/'.*@/s, "'...@")
    .replaceAll('\n', ' ');
  return `${text.replace(/\.$/, '')}; try --help`;
}
