/** Option parsing for developer scripts. `--help` prints the script's header comment. */
import { readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { type ParseArgsConfig, parseArgs } from 'node:util';

type Options = NonNullable<ParseArgsConfig['options']>;
type Parsed<O extends Options> = ReturnType<
  typeof parseArgs<{ options: O; allowPositionals: true }>
>;

/**
 * Parses the command line and exits on invalid options. `script` is the caller's `import.meta.url`.
 */
export function parseOptions<const O extends Options>(
  script: string,
  options: O,
  allowPositionals = false,
): Parsed<O> {
  if (process.argv.includes('--help')) {
    console.log(readHelpText(script));
    process.exit(0);
  }
  try {
    return parseArgs({ options, allowPositionals }) as Parsed<O>;
  } catch (error) {
    const [problem = ''] = (error as Error).message.split('. ');
    return exitWithUsageError(`${problem}\n\n${readHelpText(script)}`);
  }
}

/** Prints a usage error and exits with status 2. */
export function exitWithUsageError(text: string): never {
  console.error(text);
  process.exit(2);
}

function readHelpText(script: string): string {
  const source = readFileSync(fileURLToPath(script), 'utf8');
  const [, text = ''] = /\/\*\*\n(.*?)\n \*\//s.exec(source) ?? [];
  return text.replace(/^ \* ?/gm, '');
}
