/** Extracts examples and their expected output from the manual. */
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { root } from '../support/root.ts';

export interface Block {
  readonly language: string;
  readonly code: string;
}

export interface Step {
  readonly command: string;
  /** Undefined if the page does not show the command's output. */
  readonly output?: string;
}

export function pagesIn(folder: string): string[] {
  return readdirSync(join(root, folder)).map((name) => `${folder}/${name}`);
}

/** Returns a page's fenced blocks and inline commands that start a node, in reading order. */
export function blocksOf(page: string): Block[] {
  const text = readFileSync(join(root, page), 'utf8');
  const examples = /^( *)```(.*)\n([\s\S]*?)\n\1```$|`(node dist\/main\.js --[^`]+)`/gm;
  return [...text.matchAll(examples)].map(
    ([, indent = '', language = 'sh', body = '', inline]) => ({
      language,
      code: inline ?? body.replace(new RegExp(`^${indent}`, 'gm'), ''),
    }),
  );
}

/** An `sh` block has one command per line. A `console` block has `$ command` lines and output. */
export function stepsOf({ language, code }: Block): Step[] {
  const text = code.replace(/\\\n\s*/g, '');
  if (language === 'sh') {
    const lines = text.split('\n').map((line) => line.replace(/(^|\s+)#.*/, ''));
    return lines.filter((line) => line !== '').map((command) => ({ command }));
  }
  if (language !== 'console' || !text.startsWith('$ ')) {
    throw new Error(`expected an sh or console block:\n${code}`);
  }
  const [, ...entries] = text.split(/^\$ /m);
  return entries.map((entry) => {
    const [command = '', ...output] = entry.trimEnd().split('\n');
    return { command, output: output.join('\n') };
  });
}

/** A program states its output in a comment after each `console.log` or `print` call. */
export function expectedLinesOf({ code }: Block): string[] {
  const comments = code.matchAll(/(?:console\.log|print)\(.*\);? +(?:\/\/|#) (.*)$/gm);
  return [...comments].map(([, line = '']) => line);
}
