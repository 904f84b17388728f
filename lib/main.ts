#!/usr/bin/env node
/**
 * The program `redynamo`. Signals have their answers before the rest is loaded, which takes a
 * moment: a rotation script does not know that a server is just starting.
 */
import { createRequire } from 'node:module';
import zlib from 'node:zlib';
import type * as Program from './program.ts';
import { takeArguments } from './server/launch/arguments.ts';
import { answerSignals, awaitSignals } from './server/launch/signals.ts';

awaitSignals();
try {
  const args = takeArguments();
  // The newest of what the program takes from Node.js.
  if (zlib.crc32 === undefined) {
    throw new Error(`it needs Node.js 20.15, 22.2 or newer, and this is ${process.version}`);
  }
  // scripts/bundle.sh makes this file, and says why.
  const { run }: typeof Program = createRequire(import.meta.url)('./commonjs/program.cjs');
  run(args, answerSignals);
} catch (error) {
  // Too few open files, or a package that is missing.
  process.stderr.write(`redynamo: the program cannot be loaded: ${(error as Error).message}\n`);
  process.exitCode = 1;
}
