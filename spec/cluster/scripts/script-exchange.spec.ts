import { expect } from 'chai';
import { emptyBytes } from '../../../lib/base/bytes.ts';
import { Deferred, noop } from '../../../lib/base/maybe-promise.ts';
import { ScriptExchange } from '../../../lib/cluster/scripts/script-exchange.ts';
import { PeerError, type PeerRequestHandler } from '../../../lib/cluster/transport/transport.ts';

/** A set of members connected by synchronous calls. */
class Members {
  readonly notifications = new Map<string, string[]>();
  readonly #handlers = new Map<string, Map<number, PeerRequestHandler>>();

  add(name: string, libraries: readonly string[]): ScriptExchange {
    const handlers = new Map<number, PeerRequestHandler>();
    const notifications: string[] = [];
    this.#handlers.set(name, handlers);
    this.notifications.set(name, notifications);
    const others = () => [...this.#handlers.keys()].filter((other) => other !== name);
    const exchange = new ScriptExchange(
      {
        handle: (kind, handler) => handlers.set(kind, handler),
        isConnected: () => true,
        call: (peer, kind, body) => {
          this.#handlers.get(peer)?.get(kind)?.({
            from: name,
            fromHost: '',
            ageMs: 0,
            sendPart: () => {},
            body,
          });
          const response = new Deferred<Buffer>();
          response.resolve(emptyBytes);
          return response;
        },
      },
      { others, isUp: () => true },
    );
    exchange.start({
      scripts: { sourceOf: () => undefined, loaded: () => [], learn: noop, flush: noop },
      busyScripts: { kill: () => 'not-busy' },
      functions: {
        names: () => libraries,
        invalidate: (names) => notifications.push(names.join('+')),
      },
    });
    return exchange;
  }
}

describe('ScriptExchange', () => {
  it('broadcasts the names of changed function libraries, and sends all names to a member that comes up', async () => {
    const members = new Members();
    const one = members.add('one', ['a', 'b']);
    const two = members.add('two', []);
    await two.functionsChanged(['c']);
    await two.functionsChanged([]);
    one.peerUp('two');
    two.peerUp('one');
    expect(members.notifications).to.deep.equal(
      new Map([
        ['one', ['c', '']],
        ['two', ['a+b']],
      ]),
    );
  });

  describe('killing a script on another member', () => {
    const [killed, unkillable, notBusy] = [Buffer.of(0), Buffer.of(2), Buffer.of(5)];

    /** A member whose answer is undefined never responds. */
    function killWith(...answers: (Buffer | PeerError | undefined)[]): Promise<string> {
      const call = (peer: string) => {
        const answer = answers[Number(peer)];
        const response = new Deferred<Buffer>();
        if (answer instanceof PeerError) response.reject(answer);
        else if (answer !== undefined) response.resolve(answer);
        return response;
      };
      const members = { others: () => answers.map((_, at) => String(at)), isUp: () => false };
      const links = { handle: noop, isConnected: () => true, call };
      return new ScriptExchange(links, members).kill('script');
    }

    it('does not wait for the others once a member has killed it', async () => {
      expect(await killWith(undefined, killed)).to.equal('killed');
    });

    it('reports that no script runs only if every member has said so', async () => {
      expect(await killWith()).to.equal('not-busy');
      expect(await killWith(notBusy, new PeerError('refused'))).to.equal('not-busy');
      expect(await killWith(notBusy, new PeerError('timeout'))).to.equal('unknown');
      expect(await killWith(notBusy, new PeerError('unreachable'))).to.equal('unreachable');
      expect(await killWith(new PeerError('lost'), unkillable)).to.equal('unkillable');
    });
  });
});
