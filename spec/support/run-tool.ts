/** Runs the command-line tool in the test's process, and captures its output. */

import { PassThrough, Writable } from 'node:stream';
import { runTool } from '../../lib/server/cli/run-tool.ts';

export interface ToolRunOptions {
  readonly env?: NodeJS.ProcessEnv;
  /** What the user types. If set, standard input and standard error are terminals. */
  readonly typed?: string;
  /** Called with all of standard error whenever it grows. */
  readonly onStderr?: (text: string) => void;
}

export interface ToolRun {
  readonly code: number;
  readonly stdout: string;
  readonly stderr: string;
}

export async function redynamo(
  args: readonly (string | number)[],
  { env = {}, typed, onStderr }: ToolRunOptions = {},
): Promise<ToolRun> {
  const output = { stdout: '', stderr: '' };
  const capture = (name: keyof typeof output): Writable =>
    new Writable({
      write(chunk, _, done) {
        output[name] += chunk;
        if (name === 'stderr') onStderr?.(output.stderr);
        done();
      },
    });
  const isTTY = typed !== undefined;
  const code = await runTool(args.map(String), {
    env,
    stdin: Object.assign(new PassThrough().end(typed), { isTTY }),
    stdout: capture('stdout'),
    stderr: Object.assign(capture('stderr'), { isTTY }),
  });
  return { code, ...output };
}
