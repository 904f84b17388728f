/** Runs a ring of real processes with the fault-injection fixtures that a trial requests. */
import { spawnSync } from 'node:child_process';
import { type RingOptions, RingProcess } from '../support/ring-process.ts';
import { isInstalled } from '../support/server-process.ts';
import { DiskImages } from './disk-images.ts';
import { namespaceAddress, namespacePrefix } from './namespaces.ts';
import { PeerLinks } from './peer-links.ts';
import { WallClocks } from './wall-clocks.ts';

export type FaultFixture = 'links' | 'cables' | 'disks' | 'clocks';

const isRoot = process.getuid?.() === 0;
const none = { lack: '', isThere: (): boolean => true };
const prerequisites: Readonly<Record<FaultFixture, { readonly lack: string; isThere(): boolean }>> =
  {
    links: none,
    clocks: none,
    cables: { lack: 'needs root and iproute2', isThere: () => isRoot && isInstalled('ip') },
    disks: {
      lack: 'needs root, e2fsprogs and loop devices',
      isThere: () =>
        isRoot && isInstalled('mkfs.ext4') && spawnSync('losetup', ['-f']).status === 0,
    },
  };

/** Lists the prerequisites of the given fixtures that this machine does not meet. */
export function missingPrerequisites(wanted: readonly FaultFixture[] = []): readonly string[] {
  return wanted.flatMap((one) => (prerequisites[one].isThere() ? [] : [prerequisites[one].lack]));
}

export class TrialHarness {
  readonly #hasCables: boolean;
  readonly #links: PeerLinks | undefined;
  readonly #disks: DiskImages | undefined;
  readonly #clocks: WallClocks | undefined;
  #ring: RingProcess | undefined;

  constructor(wanted: readonly FaultFixture[] = []) {
    this.#hasCables = wanted.includes('cables');
    this.#links = wanted.includes('links') ? new PeerLinks() : undefined;
    this.#disks = wanted.includes('disks') ? new DiskImages() : undefined;
    this.#clocks = wanted.includes('clocks') ? new WallClocks() : undefined;
  }

  /** Creates a ring, replacing the previous one if there is any. */
  async start(options: RingOptions): Promise<RingProcess> {
    await this.#ring?.remove();
    const remoteDirectives = this.#hasCables
      ? ['--peer-secret', 'trial', '--protected-mode', 'no']
      : [];
    const ring = await RingProcess.start({
      ...options,
      directives: [...remoteDirectives, ...(options.directives ?? [])],
      prefix: (index) => [
        ...(this.#hasCables ? namespacePrefix(index) : []),
        ...(this.#clocks?.prefixOf(index) ?? []),
      ],
      ...(this.#hasCables && { host: namespaceAddress }),
      ...(this.#links !== undefined && { peerHost: PeerLinks.hostOf }),
      prepare: async (node, index) => {
        this.#disks?.prepare(node);
        await this.#links?.open(node, index);
        await options.prepare?.(node, index);
      },
    });
    this.#ring = ring;
    await this.#links?.identify(ring.nodes);
    return ring;
  }

  get ring(): RingProcess {
    return required(this.#ring);
  }

  get links(): PeerLinks {
    return required(this.#links);
  }

  get disks(): DiskImages {
    return required(this.#disks);
  }

  get clocks(): WallClocks {
    return required(this.#clocks);
  }

  async close(): Promise<void> {
    await this.#ring?.killAll();
    this.#links?.close();
    this.#disks?.remove();
    this.#clocks?.remove();
    await this.#ring?.remove();
  }
}

function required<T>(value: T | undefined): T {
  if (value === undefined) throw new Error('the trial did not set up this fixture');
  return value;
}
