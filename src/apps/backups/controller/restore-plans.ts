/** Plans a restore: its snapshot, its deployment, the paths that it replaces and the space that it needs. */

import { isInside, overlaps } from '../../../domain/nodes/shares.ts';
import type { HostMount, TaskSpec } from '../../../domain/tasks/spec.ts';
import { hostMountsOf } from '../../../domain/tasks/storage-spec.ts';
import { databaseOf, isLogAmong, logsOf } from '../../../execution/volumes/model/sqlite-files.ts';
import { shellWords } from '../../../lib/command-text.ts';
import { hasReason, MusterError, reworded, toMusterError } from '../../../lib/errors.ts';
import { type Ownership, ownedBy } from '../../../lib/principals.ts';
import { formatSize } from '../../../lib/size.ts';
import { matches } from '../../../lib/validate.ts';
import { isoTime } from '../../../lib/wall-time.ts';
import type { AuthenticatedCaller } from '../../../platform/http/api/caller.ts';
import { specUsers } from '../../services/controller/spec-references.ts';
import { serviceLimits } from '../../services/limits.ts';
import { locatedSpec } from '../../services/model/data-location.ts';
import {
  type Application,
  type ApplicationRef,
  ownDataOf,
} from '../../volumes/model/application.ts';
import { parseJson } from '../../volumes/model/parse-json.ts';
import { sum } from '../../volumes/model/sum.ts';
import {
  type RepositoryOptions,
  type RestorePlanView,
  type RestoreRequest,
  repositoryOptions,
  type SnapshotView,
} from '../api.ts';
import { type BackupPlace, optionsOf, parseDestination } from '../model/backup.ts';
import {
  type BackupSet,
  damagedBackup,
  type ListedPath,
  Manifest,
  type ResticSnapshots,
  type RestoreTarget,
  type SavedPart,
  setsOf,
  setsOwnedBy,
  sourceOf,
  targetOf,
} from '../model/backup-format.ts';
import { doubtsIn } from '../model/history.ts';
import { latestSet, namedBy, nothingToRestore, withScopes } from '../model/restore-choices.ts';
import {
  keptIn,
  type LeftPath,
  namesIn,
  type RestoredPart,
  type UndoRecord,
  undoLabel,
} from '../model/restore-plan.ts';
import { allRecorded } from '../model/rotation.ts';
import { below, isLibrary } from '../model/selection.ts';
import { diskOf, isRenamed, planSpace, withDirectParts } from '../model/space.ts';
import type { VolumeBackups } from './backups.ts';
import type { PlannedDefinition } from './definitions.ts';
import type { NodeRepositories } from './node-repositories.ts';
import { Preparations } from './preparations.ts';
import { blamingOwner, type RestoredOwnerDeps, restoreOwner } from './restored-owners.ts';

export interface RestorePlanDeps extends RestoredOwnerDeps {
  readonly backups: VolumeBackups;
  readonly nodeRepositories: NodeRepositories;
}

/** The state to which a restore returns: that of a `backup`, or that before the restore to `undo`. */
interface Origin {
  readonly manifest: Manifest;
  readonly atMs: number;
  readonly backup?: { readonly place: BackupPlace; readonly set: BackupSet };
  readonly undo?: UndoRecord;
  readonly notes: readonly string[];
}

interface Draft extends Origin {
  readonly caller: AuthenticatedCaller;
  /** Stands for the owner of the restored work. See `restoreOwner`. */
  readonly deployer: AuthenticatedCaller;
  readonly ref: ApplicationRef;
  readonly nodeId: string;
  /** Null if only data is restored. */
  readonly definition: PlannedDefinition | null;
  /** Ends the jobs of the plan at its deadline. */
  readonly signal: AbortSignal;
}

export interface Plan extends Draft {
  readonly parts: readonly RestoredPart[];
  readonly left: readonly LeftPath[];
  readonly disks: RestorePlanView['disks'];
  readonly images: RestorePlanView['images'];
  /** What the user can do instead of a restore in place, and can undo. */
  readonly alternatives: string;
}

type Targeted = Pick<RestoredPart, 'saved' | 'target' | 'from'>;

export class RestorePlans {
  readonly #deps: RestorePlanDeps;
  readonly #preparations: Preparations<Plan>;
  readonly #listings: Preparations<readonly SnapshotView[]>;

  constructor(deps: RestorePlanDeps) {
    this.#deps = deps;
    this.#preparations = new Preparations(deps.clock);
    this.#listings = new Preparations(deps.clock);
  }

  /** The node that has the data, unless it was removed. */
  nodeOf(ref: ApplicationRef): string | undefined {
    const { applications, services } = this.#deps;
    const project = ref.kind === 'project' ? services.findProject(ref.name) : undefined;
    return [project?.nodeId ?? [], applications.nodesOf(ownDataOf(ref, services.all))]
      .flat()
      .find((id) => applications.isMember(id));
  }

  /** The repository that a request names, or else that of the last backup. */
  async #placeOf(caller: AuthenticatedCaller, request: RestoreRequest): Promise<BackupPlace> {
    const { applications, backups, repositories, nodeDirectory, access, accountOf } = this.#deps;
    const { id: name, from } = request;
    const saved =
      from === undefined
        ? backups.latest(caller, name)
        : backups.all.find((it) => it.name === name);
    const ref = saved ?? applications.find(name);
    const homeId = ref && this.nodeOf(ref);
    const nodeId =
      homeId && nodeDirectory.live(homeId)?.online ? homeId : repositories.anyWorker(from);
    const known = saved ?? (ref && backups.subjects.ownerOf(ref));
    // The backups of a project or service contain its specs and secrets.
    if (known)
      access.require(caller, ref?.kind === 'volume' ? 'backup.manage' : 'service.readSpec', known);
    const same = (from === undefined ? saved : backups.find(name, from))?.repository;
    const hasOptions = Object.keys(repositoryOptions).some((option) => option in request);
    if (saved && same && !hasOptions && access.may(caller, 'backup.manage', saved))
      return { name, nodeId, repository: { ...same, account: accountOf(caller.principal.actor) } };
    if (from === undefined)
      throw new MusterError('INVALID_ARGUMENT', 'the options of a repository require --from');
    const owner = known?.owner ?? caller.principal.actor;
    const options = { ...(same && optionsOf(same)), ...request };
    const named = repositories.resolve(caller, from, options, { name, owner, nodeId });
    const repository = same ? named : await this.#deps.nodeRepositories.locate(caller, named);
    return { name, nodeId, repository };
  }

  /**
   * Lists the backups at the place that a request means. Saved settings lend their password to the owner of
   * the application, who gets only the snapshots of that owner, and none of an earlier user of the name.
   */
  async #list(caller: AuthenticatedCaller, request: RestoreRequest, signal: AbortSignal) {
    const { backups, access, secrets } = this.#deps;
    const place = await this.#placeOf(caller, request);
    const record = backups.at(place);
    const snapshots = await backups.snapshotsAt(place, signal);
    const password = secrets.find(place.repository.password.name);
    const seesAll = password !== undefined && access.may(caller, 'secret.manage', password);
    const sets = seesAll ? setsOf(snapshots) : setsOwnedBy(record ?? { ownerId: '' }, snapshots);
    return { place, sets, recorded: backups.at(place)?.recorded };
  }

  /** A listing may take longer than a client waits, so it rejects with `stillPreparing` meanwhile. */
  #listing(
    caller: AuthenticatedCaller,
    request: object,
    list: (signal: AbortSignal) => Promise<readonly SnapshotView[]>,
  ) {
    return this.#listings.resultOf(
      JSON.stringify([caller.principal, request]),
      'listing the snapshots',
      () => this.#deps.backups.reading(caller, serviceLimits.snapshotListingMsMax, list),
    );
  }

  snapshots(
    caller: AuthenticatedCaller,
    request: RestoreRequest,
  ): Promise<readonly SnapshotView[]> {
    return this.#listing(caller, request, async (signal) => {
      const { sets, recorded } = await this.#list(caller, request, signal);
      return snapshotViews(sets, recorded);
    });
  }

  /** A node has one repository for each name. Those with another password are omitted. */
  async allSnapshots(
    caller: AuthenticatedCaller,
    request: RepositoryOptions & { readonly from: string },
  ): Promise<readonly SnapshotView[]> {
    const { repositories, nodeRepositories, transfers, backups } = this.#deps;
    const named = parseDestination(request.from);
    const nodeId =
      'node' in named ? transfers.storageNode(named.node) : repositories.anyWorker(request.from);
    const place = { name: '', nodeId };
    const repository = repositories.resolve(caller, request.from, request, {
      ...place,
      owner: caller.principal.actor,
    });
    const all =
      repository.kind === 'managed' ? await nodeRepositories.on(caller, nodeId) : [repository];
    const lists: ResticSnapshots[] = [];
    return await this.#listing(caller, request, async (signal) => {
      for (const [at, { location }] of all.entries()) {
        try {
          lists.push(
            await repositories.list({ ...place, repository: { ...repository, location } }, signal),
          );
        } catch (error) {
          const isLast = lists.length === 0 && at === all.length - 1;
          if (isLast || !hasReason(error, 'wrong_repository_password')) throw error;
        }
      }
      const recorded = backups.all.flatMap(allRecorded);
      return snapshotViews(setsOf(lists.flat()), recorded);
    });
  }

  /**
   * Rejects if the backup or its deployment is not acceptable, or if the data cannot fit. Measuring a large
   * library takes minutes, during which it rejects with `stillPreparing`.
   */
  plan(caller: AuthenticatedCaller, request: RestoreRequest): Promise<Plan> {
    return this.#preparations.resultOf(
      JSON.stringify([caller.principal, request]),
      'reading the snapshot and measuring the present data',
      () =>
        this.#deps.backups.reading(caller, serviceLimits.restorePlanMsMax, (signal) =>
          this.#plan(caller, request, signal),
        ),
    );
  }

  async #plan(
    caller: AuthenticatedCaller,
    request: RestoreRequest,
    signal: AbortSignal,
  ): Promise<Plan> {
    const { repositories, definitions, backups, restoreRecords, access } = this.#deps;
    const { id: name, into, paths = [] } = request;
    // A restore replaces the undo of its name, which another user's project may have too.
    const replaced = into === undefined ? undefined : restoreRecords.undos.get(into);
    if (replaced) access.require(caller, 'backup.manage', replaced);
    const origin = request.undo
      ? this.#lastRestore(caller, request)
      : await this.#backup(caller, request, signal);
    const manifest = paths.length > 0 ? { ...origin.manifest, definition: null } : origin.manifest;
    const original: ApplicationRef = { kind: manifest.kind, name };
    const ref: ApplicationRef = into === undefined ? original : { kind: 'volume', name: into };
    const nodeId = this.#destinationOf(
      request,
      this.nodeOf(ref) ?? this.nodeOf(original) ?? origin.undo?.nodeId,
      manifest,
    );
    this.authorise({ caller, deployer: caller, ref, nodeId }, []);
    const { backup } = origin;
    if (backup) await backups.requirePrivacy({ ...backup.place, nodeId }, signal);
    const terms = {
      name,
      nodeId,
      isNodeChosen: request.node !== undefined,
      nodeDirectory: request.node_directory,
      allow: request.allow ?? [],
      confirmsLosses: request.accept_loss ?? false,
    };
    const password = backup?.place.repository.password.name;
    const { deployer, notes } = await restoreOwner(this.#deps, {
      caller,
      ref,
      manifest,
      terms,
      password,
    });
    // A submitter may use only the files whose content they have supplied.
    if (backup && deployer !== caller && manifest.blobs.length > 0)
      await repositories.loadManifest(deployer, backup.place, backup.set, signal);
    const definition =
      ref.kind === 'volume' || manifest.definition === null
        ? null
        : await definitions
            .plan(deployer, manifest, terms)
            .catch(blamingOwner(deployer))
            .catch(offeringDirectory(manifest, request));
    const draft = {
      ...origin,
      signal,
      caller,
      deployer,
      ref,
      nodeId,
      definition,
      notes: [...notes, ...origin.notes],
    };
    const { parts, left } = await this.#select(draft, request);
    const images = definition ? await definitions.changedImages(manifest, definition) : [];
    return { ...draft, left, images, ...(await this.#fit(draft, parts)) };
  }

  viewOf(plan: Plan): RestorePlanView {
    const { backup, atMs, nodeId, definition, parts, left, disks, notes } = plan;
    const paths = parts.flatMap(({ target, saved, subpaths, facts, isInPlace }) => {
      const entry =
        (action: RestorePlanView['paths'][number]['action'], reason: string | null = null) =>
        (path: string) => ({
          path: below(sourceOf(target), path),
          action,
          reason: isLogAmong(subpaths, path) ? 'a database and its log belong together' : reason,
        });
      if (facts.is_empty) return subpaths.map(entry('create'));
      return [
        ...subpaths.map(entry(isInPlace ? 'overwrite' : 'replace')),
        ...saved.excluded.map(entry('keep', 'it was excluded')),
      ];
    });
    return {
      snapshot: backup?.set.id ?? null,
      created_at: isoTime(atMs),
      node: this.#deps.nodeDirectory.find(nodeId).name,
      restarts: definition !== null || this.authorise(plan, parts).services.length > 0,
      deploys: definition !== null,
      images: plan.images,
      settings: definition?.settings ?? [],
      paths: [...paths, ...left.map((it) => ({ ...it, action: 'keep' as const }))],
      disks,
      notes: [...notes, ...parts.flatMap(snapshotNoteOf), ...this.#inPlaceNotesOf(plan)],
    };
  }

  /** The alternatives to a restore in place. */
  #inPlaceNotesOf({ nodeId, parts, alternatives }: Plan): readonly string[] {
    if (!parts.some(({ isInPlace, facts }) => isInPlace && !facts.is_empty)) return [];
    const sources = parts.map(({ target }) => sourceOf(target));
    const names = this.#deps.volumes.all.flatMap((it) =>
      it.nodeId === nodeId && sources.includes(it.setAsideFrom) ? it.name : [],
    );
    const removal = `removing the set-aside volumes ${names.join(', ')} may make enough room`;
    return [`to keep an undo, ${alternatives}`, ...(names.length > 0 ? [removal] : [])];
  }

  /** Without `from`, the id of a snapshot also selects the saved repository that has it. */
  async #listFor(caller: AuthenticatedCaller, request: RestoreRequest, signal: AbortSignal) {
    const { repositories, backups } = this.#deps;
    const { id: name, from, snapshot = 'latest' } = request;
    if (from !== undefined || snapshot === 'latest')
      return await this.#list(caller, request, signal);
    const hasIt = (sets: readonly BackupSet[]) => sets.some(({ id }) => id.startsWith(snapshot));
    // An unplugged disk must not hide the snapshots of the next repository.
    const [usual] = await Promise.allSettled([this.#list(caller, request, signal)]);
    if (usual.status === 'fulfilled' && hasIt(usual.value.sets)) return usual.value;
    for (const record of backups.all) {
      if (record.name !== name || record === backups.latest(caller, name)) continue;
      const source = { ...request, from: repositories.describe(record.repository) };
      const other = await this.#list(caller, source, signal).catch(() => undefined);
      if (other && hasIt(other.sets)) return other;
    }
    if (usual.status === 'rejected') throw toMusterError(usual.reason);
    return usual.value;
  }

  async #backup(
    caller: AuthenticatedCaller,
    request: RestoreRequest,
    signal: AbortSignal,
  ): Promise<Origin> {
    const { repositories, backups } = this.#deps;
    const { id: name, snapshot: wanted = 'latest' } = request;
    const { place, sets, recorded } = await this.#listFor(caller, request, signal);
    const set =
      wanted === 'latest'
        ? latestSet(request, sets, recorded)
        : sets.findLast(({ id }) => id.startsWith(wanted));
    if (set === undefined)
      throw new MusterError(
        'NOT_FOUND',
        `${repositories.describe(place.repository)} has no such snapshot of ${name}`,
        {
          suggestion: `name another repository with --from, or see: muster volumes snapshots ${name}`,
        },
      );
    const manifest = await repositories
      .loadManifest(caller, place, set, signal)
      .catch((error: unknown) => backups.rethrowDamage(place, error));
    const {
      history: { lost, newest } = {},
      absentRepositories = [],
      snapshot,
    } = backups.at(place) ?? {};
    const notes = [
      set !== sets.at(-1) &&
        `the newer snapshot ${sets.at(-1)?.id} was not used, because it precedes a repair`,
      lost && `the snapshot ${lost} is gone from the repository`,
      snapshot !== newest &&
        absentRepositories.some((it) => it.newest === snapshot) &&
        `the newer snapshot ${snapshot} is on a disk that is absent`,
    ].flatMap((note) => (wanted === 'latest' && note) || []);
    return { manifest, atMs: set.atMs, backup: { place, set }, notes };
  }

  /** See `VolumeBackups.rethrowDamage`. */
  onDamage({ backup }: Origin) {
    return async (error: unknown): Promise<never> => {
      if (backup === undefined) throw error;
      return await this.#deps.backups.rethrowDamage(backup.place, error);
    };
  }

  #lastRestore(
    caller: AuthenticatedCaller,
    { id: name, from, snapshot, into, node, paths }: RestoreRequest,
  ): Origin {
    const { restoreRecords, access, secrets } = this.#deps;
    if (from ?? snapshot ?? into ?? node ?? paths?.length)
      throw new MusterError(
        'INVALID_ARGUMENT',
        '--undo cannot be combined with --from, --snapshot, --into, --on or --path',
      );
    const undo = restoreRecords.undos.get(name);
    if (undo === undefined)
      throw new MusterError('NOT_FOUND', `${name} has no restore that can be undone`, {
        suggestion: `see muster volumes list for data that was set aside, and muster volumes snapshots ${name}`,
      });
    access.require(caller, 'backup.manage', undo);
    const manifest = parseJson(secrets.box.open(undoLabel(name), undo.manifest) ?? '');
    if (!matches(Manifest, manifest)) throw damagedBackup();
    const parts = manifest.parts.filter((part) => undo.parts.some((it) => it.name === part.name));
    return { manifest: { ...manifest, parts }, atMs: undo.createdAt, undo, notes: [] };
  }

  /** Decides which parts are restored, and which paths in them. */
  async #select(draft: Draft, request: RestoreRequest) {
    const { manifest, undo, ref, definition } = draft;
    const specs =
      definition?.specs ?? ownDataOf(ref, this.#deps.services.all).services.map(locatedSpec);
    const names = namesIn(
      manifest,
      request.id,
      manifest.parts.flatMap((it) => targetOf(it, specs) ?? []),
    );
    const named = namedBy(request, manifest, names);
    const { targeted, left } =
      ref.kind === 'volume'
        ? volumeTarget(named.wanted, request)
        : this.#targetsOf(draft, named.wanted, specs, request);
    if (targeted.length === 0 && left.some(({ path }) => isLibrary(path, manifest.directories)))
      throw nothingToRestore(ref.name, left);
    this.authorise(draft, targeted);
    const factsOf = await this.#survey(draft, targeted);
    const written = specs.flatMap(hostMountsOf).filter(({ writable }) => writable);
    const candidates = targeted.map((part) => ({
      ...part,
      facts: factsOf(part),
      isEmpty: factsOf(part).is_empty,
      isWritten: written.some(({ source }) => isInside(source, sourceOf(part.target))),
    }));
    const undone = (part: Targeted) => undo?.parts.find(({ name }) => name === part.saved.name);
    const scoped = undo
      ? candidates.map((it) => ({
          ...it,
          subpaths: undone(it)?.subpaths ?? [],
          skipped: [],
          left: [],
        }))
      : withScopes(request, manifest, named, candidates);
    const parts: RestoredPart[] = [];
    for (const part of scoped) {
      const { saved, target, facts, subpaths, skipped } = part;
      left.push(...part.left.map((it) => ({ ...it, path: below(sourceOf(target), it.path) })));
      if (subpaths.length === 0) continue;
      const scope = { saved, target, facts, subpaths, skipped, from: undone(part)?.aside };
      const wholeBytes = skipped.length > 0 ? saved.consistent_bytes : saved.bytes;
      parts.push(
        subpaths.includes('')
          ? { ...scope, bytes: undo ? 0 : wholeBytes }
          : await this.#withLogs(draft, { ...scope, bytes: 0 }).catch(this.onDamage(draft)),
      );
    }
    this.authorise(draft, parts);
    return { parts, left };
  }

  /** Measures the paths of a part, and adds the other files of each SQLite database among them. */
  async #withLogs(draft: Draft, part: RestoredPart): Promise<RestoredPart> {
    const listed = await this.#listPaths(draft, part);
    const subpaths = listed ? [...listed.keys()] : part.subpaths;
    const logs = subpaths
      .filter((path) => (listed?.get(path)?.isFile ?? true) && !isLogAmong(subpaths, path))
      .flatMap(logsOf)
      .filter((path) => !subpaths.includes(path));
    const probed = { ...part, subpaths: logs };
    const { files = [] } =
      logs.length === 0 || part.facts.is_empty
        ? {}
        : (await this.#survey(draft, [probed], [probed]))(probed);
    const removed = logs.filter((path) => files.includes(path));
    const bytes = sum([...(listed?.values() ?? [])].map((it) => it.bytes));
    return { ...part, subpaths: [...subpaths, ...removed], removed, bytes };
  }

  /**
   * Finds the paths of a part in the snapshot, with their databases and logs. Undefined for an undo. Rejects
   * if a path is not in the snapshot, or if the rest of its volume would stay behind.
   */
  async #listPaths({ backup, nodeId, signal }: Draft, { saved, target, subpaths }: RestoredPart) {
    const { repositories, volumes } = this.#deps;
    if (backup === undefined) return undefined;
    if ((volumes.find(sourceOf(target))?.nodeId ?? nodeId) !== nodeId)
      throw new MusterError(
        'CONFLICT',
        `the other files of ${sourceOf(target)} are on another node`,
        {
          suggestion: 'omit --on, or restore the files to a new volume with --into',
        },
      );
    const find = (path: string) =>
      repositories.find(backup.place, backup.set.data, below(saved.name, path), signal);
    const listed = new Map<string, ListedPath>();
    for (const path of subpaths) {
      const found = await find(path);
      if (found === undefined)
        throw new MusterError(
          'NOT_FOUND',
          `the snapshot ${backup.set.id} does not have ${below(saved.source, path)}`,
          {
            suggestion: 'check the path, or select an earlier snapshot with --snapshot',
          },
        );
      listed.set(path, found);
      const database = databaseOf(path);
      for (const other of found.isFile ? [database, ...logsOf(database)] : []) {
        const sibling = listed.get(other) ?? (await find(other));
        if (sibling?.isFile) listed.set(other, sibling);
        else if (other === database) break;
      }
    }
    return listed;
  }

  /** Returns a function that has the facts of each target, with the present size of those in `measured`. */
  async #survey(
    draft: Draft,
    targeted: readonly Targeted[],
    measured: readonly RestoredPart[] = [],
  ) {
    const { copier } = this.#deps;
    const nameOf = ({ target }: Targeted) => ('volume' in target ? target.volume : target.part);
    const targets = targeted.map(({ target }) => target);
    const factsOf = await copier.survey(
      {
        fromId: draft.nodeId,
        names: targets.flatMap((it) => ('volume' in it ? it.volume : [])),
        paths: targets.flatMap((it) =>
          'mount' in it ? { name: it.part, ...this.rightsOf(draft, it) } : [],
        ),
        accounts: this.accountsOf(draft, targeted),
      },
      {
        mayBeMissing: true,
        measured: measured.flatMap((it) => it.subpaths.map((path) => below(nameOf(it), path))),
        omitted: measured
          .filter((it) => isRenamed(it) || it.isDirect)
          .flatMap((it) => keptIn(it).map((path) => below(nameOf(it), path))),
      },
      draft.signal,
    );
    return (part: Targeted) => ({
      ...factsOf(nameOf(part)),
      is_file: 'mount' in part.target && part.target.isFile,
      ...(this.isUnknown(draft, part.target) && { is_empty: true }),
    });
  }

  /** Chooses the parts that must be restored in place. It measures present files only where they matter. */
  async #fit(
    draft: Draft,
    estimated: readonly RestoredPart[],
  ): Promise<Pick<Plan, 'parts' | 'disks' | 'alternatives'>> {
    const measure = async (all: readonly RestoredPart[], wanted: readonly RestoredPart[]) => {
      const present = wanted.filter(({ facts }) => !facts.is_empty);
      if (present.length === 0) return all;
      const factsOf = await this.#survey(draft, present, present);
      return all.map((it) => (present.includes(it) ? { ...it, facts: factsOf(it) } : it));
    };
    const sized = await measure(
      estimated,
      estimated.filter((it) => !isRenamed(it)),
    );
    const staged = await measure(
      sized,
      planSpace(sized).flatMap(({ inPlace }) => inPlace),
    );
    const chosen = draft.backup ? withDirectParts(staged) : staged;
    const parts = await measure(
      chosen,
      chosen.filter(({ isDirect }) => isDirect),
    );
    const space = planSpace(parts);
    const alternatives = alternativesOf(staged);
    const disks = space.map(({ parts: own, neededBytes, freeBytes, fits }) => {
      const paths = own.map(({ target }) => sourceOf(target));
      if (fits) return { paths, needed_bytes: neededBytes, free_bytes: freeBytes };
      const where =
        (own[0]?.isDirect ? paths[0] : own[0]?.facts.workspace) || "the node's data directory";
      throw new MusterError(
        'RESOURCE_EXHAUSTED',
        `there is no disk space to restore ${paths.join(', ')}`,
        {
          details: `it needs ${formatSize(neededBytes)} on the disk of ${where}, and ${formatSize(freeBytes)} are available`,
          suggestion: `${alternatives}; or mount the disk, or choose another place with --on or --node-directory`,
        },
      );
    });
    const inPlace = space.flatMap((it) => it.inPlace);
    return {
      disks,
      alternatives,
      parts: parts.map((it) => ({ ...it, isInPlace: inPlace.includes(it) })),
    };
  }

  #destinationOf(
    { id, node }: RestoreRequest,
    currentId: string | undefined,
    manifest: Manifest,
  ): string {
    const { transfers, nodeDirectory, repositories } = this.#deps;
    const current = currentId ? nodeDirectory.live(currentId) : undefined;
    if (node === undefined && current && !current.online)
      throw new MusterError('UNAVAILABLE', `${id} is on ${current.name}, which is not online`, {
        suggestion: `start that node, or switch it off and repeat the command with: --on ${nodeDirectory.find(repositories.anyWorker()).name}`,
      });
    const namesake = nodeDirectory
      .list()
      .find(({ name, state, isLent }) => name === manifest.node && state === 'online' && !isLent);
    return transfers.destination(node ?? currentId ?? namesake?.id, currentId);
  }

  #targetsOf(
    { deployer, ref, nodeId, definition }: Draft,
    parts: readonly SavedPart[],
    specs: readonly TaskSpec[],
    { allow = [], paths = [], undo }: RestoreRequest,
  ) {
    const { services, applications, access } = this.#deps;
    const present = ownDataOf(ref, services.all);
    if (definition === null) {
      if (this.nodeOf(ref) !== nodeId)
        throw new MusterError(
          'CONFLICT',
          `only data is restored, and ${ref.name} is not deployed on that node`,
          {
            suggestion: 'deploy it there first, or restore the files with --path and --into VOLUME',
          },
        );
      for (const { refusal } of applications.mountsOf(present, nodeId)) if (refusal) throw refusal;
    }
    const written = specs.flatMap(hostMountsOf).filter(({ writable }) => writable);
    const mayWrite = (source: string) =>
      definition?.mayWrite(source) ??
      (access.may(deployer, 'workload.usePrivileges') && allow.includes(`write:${source}`));
    const targeted: Targeted[] = [];
    const left: LeftPath[] = [];
    for (const part of parts) {
      const target = targetOf(part, specs);
      if (target === undefined)
        throw new MusterError(
          'CONFLICT',
          `the services in the backup would not mount its part ${part.name} on this node`,
          {
            suggestion: `as an admin, pass --node-directory; or recover the files with --path ${part.name} --into VOLUME`,
          },
        );
      const source = sourceOf(target);
      if (
        targeted.some(({ target: it }) => it.part === part.name || overlaps(sourceOf(it), source))
      )
        throw damagedBackup();
      if ('volume' in target || written.some((it) => it.source === source) || mayWrite(source)) {
        targeted.push({ saved: part, target });
        continue;
      }
      const flag = shellWords(['--allow', `write:${source}`]);
      if (undo || paths.length > 0 || written.some((it) => isInside(it.source, source)))
        throw new MusterError(
          'PERMISSION_DENIED',
          `the read-only path ${source} contains data of ${ref.name}`,
          { suggestion: `repeat the command with: ${flag}` },
        );
      left.push({ path: source, reason: `it is read-only; to restore it too, pass ${flag}` });
    }
    return { targeted, left };
  }

  /** Returns the present services and data that the restore affects. Throws unless the caller may do so. */
  authorise(
    { caller, deployer, ref, nodeId }: Pick<Draft, 'caller' | 'deployer' | 'ref' | 'nodeId'>,
    parts: readonly Targeted[],
  ): Application {
    const { applications, services, admission, granted } = this.#deps;
    const targets = parts.map(({ target }) => target);
    const consumed = parts.flatMap(({ from }) => from ?? []);
    for (const name of consumed) this.#assertUntouched(name, nodeId);
    for (const target of targets) {
      const refusal = 'mount' in target && granted.misnamedShare(target.mount, nodeId);
      if (refusal) throw refusal;
    }
    const own = ownDataOf(ref, services.all);
    const written = targets.flatMap((it) => ('volume' in it ? it.volume : []));
    for (const name of written)
      admission.check(
        ['access'],
        { command: [], volumes: [{ name, target: '/data' }] },
        { caller: deployer },
      );
    const isMoved = applications.nodesOf(own).some((id) => id !== nodeId);
    const affected = applications.withUsers({
      ...own,
      volumes: [...new Set([...written, ...consumed, ...(isMoved ? own.volumes : [])])],
    });
    applications.authorise(caller, affected);
    const other = affected.services.find((it) => !own.services.includes(it));
    if (isMoved && other && ref.kind !== 'volume')
      throw new MusterError(
        'CONFLICT',
        `${other.name} also uses a volume of ${ref.name}, and would stay behind`,
        {
          suggestion: 'omit --on, or first remove that service',
        },
      );
    const replication = applications
      .replicationsOf(affected)
      .find(({ fromId }) => fromId !== nodeId);
    if (replication === undefined) return affected;
    throw new MusterError('CONFLICT', `${ref.name} is replicated from another node`, {
      suggestion: `omit --on; if that node is lost, first run: muster volumes promote ${replication.ref.name}`,
    });
  }

  /** The owner of the data that a target has, or will have. */
  ownerOf({ deployer }: Draft, target: RestoreTarget): Ownership {
    const { volumes, services, queue } = this.#deps;
    const source = sourceOf(target);
    // A service that names a volume has reserved it for its owner.
    const [user] = specUsers({ ...this.#deps, tasks: queue.dispatcher }, 'volumes', source);
    const { owner, ownerId } =
      volumes.find(source) ?? services.find(target.service) ?? user ?? ownedBy(deployer.principal);
    return { owner, ownerId };
  }

  /** Whether the target is a volume without a record on the node. Its files may be those of any user. */
  isUnknown({ nodeId }: Draft, target: RestoreTarget): boolean {
    return 'volume' in target && this.#deps.volumes.find(target.volume)?.nodeId !== nodeId;
  }

  /** A host path, with the rights with which a job uses it. */
  rightsOf(draft: Draft, target: RestoreTarget & { readonly mount: HostMount }) {
    const { granted, clock } = this.#deps;
    const { source, project } = target.mount;
    const work = { ...this.ownerOf(draft, target), createdAt: clock.wallNow() };
    const user = granted.shareUserOf(work, { command: [] }, target.mount, draft.nodeId);
    return { source, user, ...(project && { project }) };
  }

  accountsOf(draft: Draft, parts: readonly Targeted[]): readonly string[] {
    return parts.flatMap(({ target }) =>
      'mount' in target ? this.#deps.accountOf(this.ownerOf(draft, target).owner) : [],
    );
  }

  /** Throws unless an undo can take the files of a set-aside volume. */
  #assertUntouched(name: string, nodeId: string): void {
    const { volumes, queue } = this.#deps;
    const volume = volumes.find(name);
    if (!volume?.setAsideFrom || volume.nodeId !== nodeId)
      throw new MusterError(
        'CONFLICT',
        `the undo needs the volume ${name}, which was removed or is on another node`,
        {
          suggestion: 'restore a snapshot instead',
        },
      );
    if (specUsers({ ...this.#deps, tasks: queue.dispatcher }, 'volumes', name).some(() => true))
      throw new MusterError(
        'CONFLICT',
        `the volume ${name} is in use; remove the work that mounts it`,
      );
  }
}

/** Offers `--skip-live` only if the rest fits beside the present files. */
function alternativesOf(parts: readonly RestoredPart[]): string {
  const consistent = parts.flatMap((it) => {
    if (it.facts.is_empty) return it;
    return it.saved.live.includes('')
      ? []
      : { ...it, bytes: Math.min(it.bytes, it.saved.consistent_bytes) };
  });
  const helps =
    consistent.length > 0 &&
    planSpace(consistent).every(({ fits, inPlace }) => fits && inPlace.length === 0);
  return `${helps ? 'pass --skip-live to keep the live data, ' : ''}restore less with --path, or free space`;
}

/** Only the tools of each file system could measure what its snapshots keep. */
function snapshotNoteOf(part: RestoredPart): readonly string[] {
  const { target, facts, isInPlace } = part;
  if (!isInPlace || facts.is_empty || !diskOf(part).can_snapshot) return [];
  return [
    `if the file system has snapshots of ${sourceOf(target)}, deleting its files frees no space, and the services stay stopped until you remove those snapshots`,
  ];
}

/** The paths that need approval may be those of another machine or account. */
function offeringDirectory({ directories: [original] }: Manifest, request: RestoreRequest) {
  return (error: unknown): never => {
    const approvals = toMusterError(error).reason?.approvals ?? [];
    if (!original || request.node_directory) throw error;
    if (!approvals.some(({ path }) => path !== undefined && isInside(path, original))) throw error;
    throw reworded(error, {
      suggestion: `approve that, or restore to another directory than ${original} with --node-directory`,
    });
  };
}

function snapshotViews(
  sets: readonly BackupSet[],
  recorded?: readonly string[],
): readonly SnapshotView[] {
  const byName = Map.groupBy(sets, ({ name }) => name);
  const doubtsByName = new Map([...byName].map(([name, own]) => [name, doubtsIn(own, recorded)]));
  return sets.map((set) => {
    const { id, name, atMs, bytes, before } = set;
    const doubt = doubtsByName.get(name)?.(set);
    return {
      id,
      name,
      created_at: isoTime(atMs),
      size_bytes: bytes,
      ...(before && { before }),
      ...(doubt && { doubt }),
    };
  });
}

/** Selects the one part that becomes a volume. */
function volumeTarget(parts: readonly SavedPart[], { id, into = id, paths = [] }: RestoreRequest) {
  const saved = parts.find(({ name }) => parts.length === 1 || (name === id && paths.length === 0));
  if (saved === undefined)
    throw new MusterError(
      'INVALID_ARGUMENT',
      `select the part of the backup that becomes the volume ${into}`,
      {
        suggestion: `pass --path with one of: ${parts.map(({ source }) => source).join(', ')}`,
      },
    );
  const targeted: readonly Targeted[] = [
    { saved, target: { part: saved.name, service: '', volume: into } },
  ];
  return { targeted, left: new Array<LeftPath>() };
}
