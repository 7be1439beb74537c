/**
 * Stages the sources of one launch that need bindfs. Each bindfs process has its own page cache and locks,
 * so two of them must not write to the same files, unless the share's owner has accepted that.
 */
import { basename, join, relative } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { isInside, noProject, overlaps } from '../../domain/nodes/shares.ts';
import { MusterError } from '../../lib/errors.ts';
import { locationOf, type Mount, readMounts } from '../../lib/linux/mount-table.ts';
import { shellQuote } from '../exec-driver/runner/runner.ts';
import type { Launch, MountOptions } from '../ports.ts';
import { MountStage, type Translation } from './mount-stage.ts';
import type { PathClaims } from './path-claims.ts';

interface HostSource {
  readonly path: string;
  readonly isReadOnly: boolean;
  readonly options: MountOptions;
}

export class BindfsMounts {
  readonly #mounts: {
    readonly path: string;
    readonly ids: Translation;
    readonly staged: string;
  }[] = [];
  readonly #stageOf: () => MountStage;
  readonly #directory: string;
  readonly #isService: boolean;
  readonly #claims: PathClaims;

  constructor(stageOf: () => MountStage, launch: Launch, claims: PathClaims) {
    this.#stageOf = stageOf;
    this.#directory = launch.directory;
    this.#isService = launch.isService === true;
    this.#claims = claims;
  }

  /**
   * Returns the staged path of a source. Add writable sources first, and outer ones before inner ones, so
   * that overlapping sources share one process.
   * @param directory The source itself, or the parent of a file.
   */
  async add(source: HostSource, directory: { fd: number; path: string }, ids: Translation) {
    const { path, isReadOnly, options } = source;
    if (!isReadOnly && options.share !== undefined) {
      this.#assertMayWrite(source);
      this.#stageOf().recordFusePath(path);
    }
    let mount = this.#mounts.find(
      (it) => isInside(path, it.path) && isDeepStrictEqual(it.ids, ids),
    );
    if (mount === undefined) {
      const hasLocalLocks = this.#isService || (!isReadOnly && options.writers === 'single');
      // The page cache mixes the versions of a file that another writer replaces. A service keeps it,
      // because its database may need shared mappings.
      const isUncached = !this.#isService && options.writers === 'concurrent';
      const lower = { fd: directory.fd, isReadOnly };
      const staged = await this.#stageOf().addThroughFuse(lower, ids, {
        hasLocalLocks,
        isUncached,
      });
      mount = { path: directory.path, ids, staged };
      this.#mounts.push(mount);
      if (path === directory.path) return staged;
    }
    return this.#stageOf().addBelow(mount.staged, relative(mount.path, path), isReadOnly);
  }

  /** Also applies to a container that needs no bindfs itself, such as an engine's or a privileged one. */
  assertNoBindfsWriter(source: HostSource): void {
    if (source.isReadOnly || !source.options.project || source.options.writers !== 'single') return;
    this.#assertAlone(source, (other) =>
      MountStage.fusePathsOf(join(this.#directory, '..', other)),
    );
  }

  /** Without the owner's choice, a service may still write alone, so that a new mount does not stop it. */
  #assertMayWrite(source: HostSource): void {
    const { writers, share } = source.options;
    if (writers === 'concurrent') return;
    if (writers === undefined && !this.#isService)
      throw new MusterError('UNSATISFIABLE', `file locks are unreliable in ${source.path}`, {
        details: shareAdvice(share),
      });
    // The scheduler does not know of an attempt that is being stopped as stale, or of an orphan.
    this.#assertAlone(source, (_other, writable) => writable);
  }

  /** @param pathsOf Selects the paths of another attempt that must not overlap the source. */
  #assertAlone(
    { path, options: { writers, share, project, unlocked } }: HostSource,
    pathsOf: (attempt: string, writable: readonly string[]) => readonly string[],
  ): void {
    let mounts: readonly Mount[] | undefined;
    const locate = (it: string) => locationOf((mounts ??= readMounts()), it);
    const conflicts = (theirs: string) =>
      !unlocked?.some((it) => isInside(theirs, it)) &&
      (overlaps(theirs, path) || overlaps(locate(theirs), locate(path)));
    const own = basename(this.#directory);
    const [other] =
      this.#claims
        .writablePaths()
        .find(([it, writable]) => it !== own && pathsOf(it, writable).some(conflicts)) ?? [];
    if (other === undefined) return;
    const message = `attempt ${other} writes to ${path}, where file locks are unreliable`;
    if (!project)
      throw new MusterError('UNAVAILABLE', message, writers ? {} : { details: shareAdvice(share) });
    const command =
      project === noProject
        ? `muster shares create ${shellQuote(path)} --write --no-locks, and --mount`
        : `muster deploy --allow ${shellQuote(`no-locks:${path}`)}`;
    // A one-off container would wait for a service that never ends.
    throw new MusterError(this.#isService ? 'UNAVAILABLE' : 'UNSATISFIABLE', message, {
      details: `stop it first, or allow several writers with: ${command}`,
    });
  }
}

function shareAdvice(share: string | undefined): string {
  return `on the node, repeat "muster shares create ${share} --write" with its other flags, so that writers run in turn, or add --no-locks`;
}
