/**
 * Stages the sources of one launch that need bindfs. Each bindfs process has its own page cache and locks,
 * so two of them must not write to the same files, unless the share's owner has accepted that.
 */
import { basename, relative } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { isInside } from '../../domain/nodes/shares.ts';
import { MusterError } from '../../lib/errors.ts';
import { Directory } from '../../lib/linux/directory.ts';
import { descriptor, type IdMapping } from '../../lib/linux/mount-api.ts';
import type { Launch, MountOptions } from '../ports.ts';
import type { MountStage } from './mount-stage.ts';
import type { PathClaims } from './path-claims.ts';

interface HostSource {
  readonly path: string;
  readonly isReadOnly: boolean;
  readonly options: MountOptions;
}

export class BindfsMounts {
  readonly #mounts: { readonly path: string; readonly ids: IdMapping; readonly staged: string }[] =
    [];
  readonly #stageOf: () => MountStage;
  readonly #attempt: string;
  readonly #isService: boolean;
  readonly #claims: PathClaims;

  constructor(stageOf: () => MountStage, launch: Launch, claims: PathClaims) {
    this.#stageOf = stageOf;
    this.#attempt = basename(launch.directory);
    this.#isService = launch.losesOldest === true;
    this.#claims = claims;
  }

  /**
   * Returns the staged path of a source. Add writable sources first, and outer ones before inner ones, so
   * that overlapping sources share one process.
   * @param directory The source itself, or the parent of a file.
   */
  async add(source: HostSource, directory: { fd: number; path: string }, ids: IdMapping) {
    const { path, isReadOnly, options } = source;
    if (!isReadOnly && options.share !== undefined) this.#assertMayWrite(source);
    let mount = this.#mounts.find(
      (it) => isInside(path, it.path) && isDeepStrictEqual(it.ids, ids),
    );
    if (mount === undefined) {
      const hasLocalLocks = this.#isService || (!isReadOnly && options.writers === 'single');
      const lower = { fd: directory.fd, isReadOnly };
      const staged = await this.#stageOf().addThroughFuse(lower, ids, hasLocalLocks);
      mount = { path: directory.path, ids, staged };
      this.#mounts.push(mount);
      if (path === directory.path) return staged;
    }
    using outer = Directory.open(mount.staged);
    using inner = descriptor(outer.openPath(relative(mount.path, path)));
    return this.#stageOf().add({ fd: inner.fd, isReadOnly });
  }

  /** Without the owner's choice, a service may still write alone, so that an upgrade does not stop it. */
  #assertMayWrite({ path, options: { writers, share, project } }: HostSource): void {
    if (writers === 'concurrent') return;
    const advice = `on the node, repeat "muster shares create ${share} --write" with its other flags, so that writers run in turn, or add --no-locks`;
    if (writers === undefined && !this.#isService)
      throw new MusterError('UNSATISFIABLE', `file locks are unreliable in ${path}`, {
        details: advice,
      });
    // The scheduler does not know of an attempt that is being stopped as stale, or of an orphan.
    const other = this.#claims.writersOf([path]).find((it) => it !== this.#attempt);
    if (other === undefined) return;
    const message = `attempt ${other} writes to ${path}, where file locks are unreliable`;
    const details = 'stop it first, or allow several writers with muster lend confirm --no-locks';
    // A one-off container would wait for a service that never ends.
    const code = this.#isService ? 'UNAVAILABLE' : 'UNSATISFIABLE';
    if (project) throw new MusterError(code, message, { details });
    throw new MusterError('UNAVAILABLE', message, writers ? {} : { details: advice });
  }
}
