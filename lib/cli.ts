/** Runs the command-line tool as a process. It is bundled separately from the server. */

import { runTool } from './server/cli/run-tool.ts';

export async function run(args: readonly string[]): Promise<void> {
  const { stdin, stdout, stderr, env } = process;
  let signal: NodeJS.Signals | undefined;
  const interrupted = new Promise<void>((resolve) => {
    for (const name of ['SIGINT', 'SIGTERM'] as const) {
      process.once(name, () => {
        signal = name;
        resolve();
      });
    }
  });
  let isOutputLost = false;
  stderr.on('error', () => {});
  stdout.on('error', ({ code, message }: NodeJS.ErrnoException) => {
    // A reader such as `head` may leave early.
    if (code === 'EPIPE' || isOutputLost) return;
    isOutputLost = true;
    stderr.write(`redynamo: cannot write the result: ${message}\n`);
  });
  const exitCode = await runTool(args, { stdin, stdout, stderr, env, interrupted });
  for (const stream of [stdout, stderr]) await new Promise((flushed) => stream.write('', flushed));
  // A shell ends a loop only if its child died from the signal.
  if (signal !== undefined) process.kill(process.pid, signal);
  process.exit(exitCode || Number(isOutputLost));
}
