import { createRealSystem } from '../../../lib/base/runtime/system.ts';
import { TcpSockets } from '../../../lib/cluster/transport/tcp-sockets.ts';
import { type TransportHarness, transportContract } from '../../contract/transport-contract.ts';
import { silentLog } from '../../support/logs.ts';

async function createTcpHarness(): Promise<TransportHarness> {
  const system = createRealSystem(silentLog);
  const machine = {
    host: '127.0.0.1',
    binds: ['127.0.0.1', '-240.0.0.1'],
    sockets: new TcpSockets(silentLog),
    system,
  };
  return {
    machine: () => machine,
    run: async (work) => work,
    end: async () => undefined,
  };
}

transportContract('TCP', createTcpHarness);
