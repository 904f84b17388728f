/**
 * Test harness for data commands: a `FakeNode` with one client. Request buffers are overwritten on
 * the next tick, like a socket's read buffer, to expose handlers that retain borrowed bytes.
 */
import { expect } from 'chai';
import type { Session } from '../../lib/commands/session/session.ts';
import { FakeNode, toPlainReply } from './fake-node.ts';
import type { MemoryCoordinator } from './memory-coordinator.ts';

export type Argument = string | number | Buffer;

export class CommandHarness {
  readonly node: FakeNode;
  readonly session: Session;

  constructor(options: { readonly n?: number } = {}) {
    this.node = new FakeNode(options);
    this.session = this.node.connect();
  }

  get coordinator(): MemoryCoordinator {
    return this.node.coordinator;
  }

  get nowMs(): number {
    return this.node.time.wallMs();
  }

  run(...args: readonly Argument[]): Promise<unknown> {
    return this.runOn(this.session, ...args);
  }

  async runOn(session: Session, ...args: readonly Argument[]): Promise<unknown> {
    const request = args.map((arg) => (Buffer.isBuffer(arg) ? Buffer.from(arg) : bytesOf(arg)));
    const reply = this.node.dispatcher.execute(session, request);
    setImmediate(() => {
      for (const bytes of request) bytes.fill('#');
    });
    return toPlainReply(await reply);
  }

  /** Runs each command line and asserts its reply. `""` stands for an empty argument. */
  async expectReplies(
    script: readonly (readonly [line: string, answer: unknown])[],
  ): Promise<void> {
    for (const [line, expected] of script) {
      const words = line.split(' ').map((word) => (word === '""' ? '' : word));
      expect(await this.run(...words), line).to.deep.equal(expected);
    }
  }
}

function bytesOf(word: string | number): Buffer {
  return Buffer.from(String(word), 'latin1');
}
