/**
 * Chooses the volume that an attempt mounts for a cache.
 *
 * Concurrent attempts share one directory, as the programs of one user share `~/.cache`, if they see the same
 * owners and file locks there. Any other attempt gets a separate copy, which starts with the cache's files.
 */
import { driverLimits } from '../../domain/runtimes/limits.ts';
import { succeeds } from '../../lib/errors.ts';
import { Directory } from '../../lib/linux/directory.ts';
import { cloneMount, openUserNamespace, setMountAttributes } from '../../lib/linux/mount-api.ts';
import { isContainerImage } from '../images/image-store.ts';
import type { Launch } from '../ports.ts';
import { runtimeFor } from '../runtimes/model/runtimes.ts';
import { runSandboxed } from './job-sandbox.ts';

/** A part of `VolumeDirectories`. */
interface Volumes {
  readonly path: string;
  filesOf(name: string): string;
  isInUse(name: string): boolean;
  lock(names: readonly string[]): Promise<Disposable>;
  fillIfEmpty(name: string, fill: (path: string) => Promise<void>): Promise<void>;
}

type CacheUser = Pick<
  Launch,
  'caches' | 'isolationLevel' | 'image' | 'container' | 'volumes' | 'mounts' | 'files'
>;

const copyMsMax = 10 * 60_000;
/** Many programs write to their cache only while they start. */
const copyTriesMax = 2;
/** Fails if the files need more than `$1` KiB, or if they change meanwhile. Lock files are empty. */
const copyScript = `touch /tmp/start && test "$(du -sk /source | cut -f1)" -le "$1" &&
  cp -a --reflink=auto /source/. /copy && test -z "$(find /source ! -empty -newer /tmp/start)"`;

export class CacheClaims {
  readonly #volumes: Volumes;
  readonly #prefix: string;
  /** By attempt. Attempts of the same group can share a directory. */
  readonly #claims = new Map<
    string,
    { readonly group: string; readonly names: readonly string[] }
  >();
  #canMapOwners: Promise<boolean> | undefined;

  constructor(volumes: Volumes, prefix: string) {
    this.#volumes = volumes;
    this.#prefix = prefix;
  }

  /** Resolves with a volume name for each mount path. `VolumeDirectories.close` releases them. */
  async claim(launch: CacheUser, attempt: string): Promise<Record<string, string>> {
    if (launch.caches === undefined) return {};
    const group = (await this.#groupOf(launch)) ?? attempt;
    const chosen = Object.entries(launch.caches).map(([path, cache]) => {
      const nameOf = (index: number) => `${this.#prefix}${cache}.${index}`;
      let index = 0;
      while (!this.#accepts(nameOf(index), group)) index += 1;
      return { path, name: nameOf(index), first: nameOf(0) };
    });
    this.#claims.set(attempt, { group, names: chosen.map(({ name }) => name) });
    // If the copy fails, the attempt only has to download more.
    for (const { name, first } of chosen.filter((it) => it.name !== it.first))
      for (let tries = 0; tries < copyTriesMax; tries++)
        if (await succeeds(this.#copy(first, name))) break;
    return Object.fromEntries(chosen.map(({ path, name }) => [path, name]));
  }

  release(attempt: string): void {
    this.#claims.delete(attempt);
  }

  /** An attempt of an earlier daemon uses a volume without a claim. */
  #accepts(name: string, group: string): boolean {
    const holder = this.#claims.values().find(({ names }) => names.includes(name));
    return holder ? holder.group === group : !this.#volumes.isInUse(name);
  }

  async #groupOf({
    isolationLevel,
    image,
    container,
    ...launch
  }: CacheUser): Promise<string | undefined> {
    const { guest, hasOwnUsers, isEngine } = runtimeFor(isolationLevel, isContainerImage(image));
    const targets = [
      ...Object.keys({ ...launch.volumes, ...launch.mounts }),
      ...(launch.files ?? []),
    ];
    const hasInnerMount = Object.keys(launch.caches ?? {}).some((path) =>
      targets.some((it) => it.startsWith(`${path}/`)),
    );
    // The locks of a microVM do not reach the host, and another writer could redirect an inner mount.
    if (guest || hasInnerMount) return undefined;
    if (hasOwnUsers || isEngine) return JSON.stringify([isolationLevel, image, container?.user]);
    if (process.getuid?.() !== 0) return 'sandbox';
    this.#canMapOwners ??= succeeds(this.#mapOwners());
    return (await this.#canMapOwners) ? 'sandbox' : undefined;
  }

  /** Sandboxes have different uids, so all but the first need an ID-mapped mount. */
  async #mapOwners(): Promise<void> {
    using volumes = await Directory.create(this.#volumes.path, 0o711);
    const ids = { uid: 1, gid: 1 };
    using userNamespace = await openUserNamespace({ onDisk: ids, shownAs: ids, count: 1 });
    using mount = cloneMount(volumes.fd);
    setMountAttributes(mount, { isReadOnly: true, userNamespace });
  }

  async #copy(source: string, name: string): Promise<void> {
    // Wait for a change of the source's owner, during which its directory has another name.
    (await this.#volumes.lock([source]))[Symbol.dispose]();
    await this.#volumes.fillIfEmpty(name, async (path) => {
      using volumes = Directory.open(this.#volumes.path);
      const { blocks, bavail, bsize } = volumes.statfs();
      const roomKib = Math.floor(
        ((bavail - blocks * driverLimits.cachesFreeFractionMin) * bsize) / 1024,
      );
      const mounts = [
        '--ro-bind',
        this.#volumes.filesOf(source),
        '/source',
        '--bind',
        path,
        '/copy',
      ];
      const command = ['sh', '-c', copyScript, 'sh', String(roomKib)] as const;
      await runSandboxed(
        { command, mounts, setsOwners: true },
        { signal: AbortSignal.timeout(copyMsMax) },
      );
    });
  }
}
