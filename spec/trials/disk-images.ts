/**
 * Gives each node its own ext4 image, mounted through a loop device. Requires root. A copy of the
 * image is equivalent to the disk after a power failure: it contains all synced data, plus any
 * unsynced data that the kernel happened to write back.
 */
import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import type { RingNode } from '../support/ring-process.ts';

const size = '256M';

export class DiskImages {
  readonly #directory = mkdtempSync(join(tmpdir(), 'redynamo-images-'));
  /** Maps each mount point to its image file. */
  readonly #images = new Map<string, string>();
  #count = 0;

  static mountOf({ dir }: RingNode): string {
    return dirname(dir);
  }

  prepare(node: RingNode): void {
    const image = this.#newImage();
    run('truncate', '-s', size, image);
    run('mkfs.ext4', '-q', '-F', image);
    this.#mount(DiskImages.mountOf(node), image);
  }

  /** Snapshots the node's disk for use with `replace`. Pause the node first. */
  copy(node: RingNode): string {
    const copy = this.#newImage();
    run('cp', '--sparse=always', this.#images.get(DiskImages.mountOf(node)) ?? '', copy);
    return copy;
  }

  /** Replaces the node's disk with `image`. The node must not be running. */
  replace(node: RingNode, image: string): void {
    const mount = DiskImages.mountOf(node);
    run('umount', mount);
    rmSync(this.#images.get(mount) ?? '');
    this.#mount(mount, image);
  }

  remove(): void {
    for (const mount of this.#images.keys()) run('umount', '-l', mount);
    rmSync(this.#directory, { recursive: true });
  }

  #newImage(): string {
    this.#count += 1;
    return join(this.#directory, `${this.#count}.img`);
  }

  #mount(mount: string, image: string): void {
    run('mount', '-o', 'loop', image, mount);
    this.#images.set(mount, image);
  }
}

function run(command: string, ...args: string[]): void {
  execFileSync(command, args, { stdio: 'pipe' });
}
