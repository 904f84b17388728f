/** Preloaded into a server to shift its wall clock by an offset in ms, read from a file. */
import { readFileSync } from 'node:fs';

const trueMs = Date.now;
let offsetMs = 0;

function look() {
  offsetMs = Number(readFileSync(process.env.CLOCK_OFFSET_FILE, 'utf8'));
}

look();
setInterval(look, 100).unref();
Date.now = () => trueMs() + offsetMs;
