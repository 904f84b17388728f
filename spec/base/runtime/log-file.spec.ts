import { execFileSync } from 'node:child_process';
import {
  closeSync,
  constants,
  existsSync,
  mkdirSync,
  openSync,
  readFileSync,
  readSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { LogFile } from '../../../lib/base/runtime/log-file.ts';
import { createTempDirectory } from '../../support/server-process.ts';

describe('LogFile', () => {
  let directory: string;
  let path: string;
  let linesLost: number;
  let log: LogFile;

  beforeEach(() => {
    directory = join(createTempDirectory(), 'logs');
    path = join(directory, 'node.log');
    linesLost = 0;
    log = new LogFile(path, (lines) => {
      linesLost += lines;
    });
  });
  afterEach(() => log.close());

  const text = (): string => readFileSync(path, 'utf8');

  it('creates the log file and its directory, and appends after a restart', () => {
    log.write('one\n');
    log.close();
    log = new LogFile(path, () => {});
    log.write('two\n');
    expect(text()).to.equal('one\ntwo\n');
  });

  it('reopens the log file after it is renamed, as logrotate does', () => {
    log.write('old\n');
    renameSync(path, `${path}.1`);
    log.write('new\n');
    expect(readFileSync(`${path}.1`, 'utf8')).to.equal('old\n');
    expect(text()).to.equal('new\n');
  });

  it('appends at the new end after the log file is truncated', () => {
    log.write('old\n');
    writeFileSync(path, '');
    log.write('new\n');
    expect(text()).to.equal('new\n');
  });

  it('recreates the log directory after it is deleted', () => {
    rmSync(directory, { recursive: true });
    log.write('one\n');
    expect(text()).to.equal('one\n');
  });

  it('supports a file name that is not valid UTF-8', () => {
    log.close();
    log = new LogFile(join(directory, 'caf\udce9.log'), () => {});
    log.write('one\n');
    const name = Buffer.concat([
      Buffer.from(`${directory}/caf`),
      Buffer.of(0xe9),
      Buffer.from('.log'),
    ]);
    expect(existsSync(name)).to.equal(true);
  });

  describe('while the file is not writable', () => {
    beforeEach(() => {
      log.close();
      rmSync(directory, { recursive: true });
      writeFileSync(directory, 'in the place of the directory');
      log = new LogFile(path, (lines) => {
        linesLost += lines;
      });
    });

    function makeWritable(): void {
      rmSync(directory);
      mkdirSync(directory);
    }

    it('reports the error and writes the buffered lines in order after recovery', () => {
      log.write('one\n');
      log.write('two\n');
      expect(log.writeError).to.have.property('code', 'ENOTDIR');
      makeWritable();
      log.write('three\n');
      expect(log.writeError).to.equal(undefined);
      expect(text()).to.equal('one\ntwo\nthree\n');
      expect(linesLost).to.equal(0);
    });

    it('buffers up to 1 MB and counts the dropped lines', () => {
      const line = `${'x'.repeat(1023)}\n`;
      for (let count = 0; count < 1030; count += 1) log.write(line);
      makeWritable();
      log.write('last\n');
      expect(text()).to.equal(`${line.repeat(1024)}`);
      expect(linesLost).to.equal(7);
    });
  });

  it('buffers lines without blocking until a named pipe has a reader', () => {
    const pipe = join(createTempDirectory(), 'pipe');
    execFileSync('mkfifo', [pipe]);
    const piped = new LogFile(pipe, () => {});
    piped.write('one\n');
    expect(piped.writeError).to.have.property('code', 'ENXIO');
    const reader = openSync(pipe, constants.O_RDONLY | constants.O_NONBLOCK);
    piped.write('two\n');
    expect(piped.writeError).to.equal(undefined);
    const read = Buffer.alloc(100);
    expect(read.toString('utf8', 0, readSync(reader, read))).to.equal('one\ntwo\n');
    closeSync(reader);
    piped.close();
  });

  it('does not throw when the disk is full', function () {
    if (!existsSync('/dev/full')) this.skip();
    const full = new LogFile('/dev/full', () => {});
    full.write('one\n');
    expect(full.writeError).to.have.property('code', 'ENOSPC');
    full.close();
  });
});
