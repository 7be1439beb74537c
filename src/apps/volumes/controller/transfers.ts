/** Exports and imports volumes. An import runs while no task is placed with its volume. */

import type { Readable } from 'node:stream';
import type { Authoriser } from '../../../cluster/access/controller.ts';
import type { NodeDirectory } from '../../../core/nodes/controller/directory.ts';
import type { Admission } from '../../../core/tasks/admission/admission.ts';
import type { Queue } from '../../../core/tasks/controller/queue.ts';
import type { TaskReader } from '../../../core/tasks/controller/task-reader.ts';
import { writtenVolumesOf } from '../../../domain/tasks/storage-spec.ts';
import { errorText, MusterError, toMusterError } from '../../../lib/errors.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import type { Log } from '../../../lib/ports/log.ts';
import { ownedBy } from '../../../lib/principals.ts';
import { unlessAborted } from '../../../lib/unless-aborted.ts';
import type { AuthenticatedCaller } from '../../../platform/http/api/caller.ts';
import type { Links } from '../../../platform/link/controller/links.ts';
import { noSuch } from '../../../platform/store/controller/collection.ts';
import { specUsers, type TaskCreators } from '../../services/controller/spec-references.ts';
import type { GrantedAccess } from '../../services/grants/controller.ts';
import { serviceLimits } from '../../services/limits.ts';
import type { DataOperationView } from '../api.ts';
import type { VolumeRecord, Volumes } from '../controller.ts';
import { applicationOf } from '../model/application.ts';
import type { Copier } from './copier.ts';
import type { JobStreams, NodeJobs } from './node-jobs.ts';
import type { DataOperations, Tracker, Warnings } from './operations.ts';
import type { StaleCopies } from './stale-copies.ts';

export interface TransferDeps extends TaskCreators {
  readonly access: Authoriser;
  readonly granted: Pick<
    GrantedAccess,
    'requireShare' | 'misnamedShare' | 'hostPathRefusal' | 'shareUserOf'
  >;
  readonly volumes: Volumes;
  readonly jobs: NodeJobs;
  readonly operations: DataOperations;
  readonly copier: Copier;
  readonly staleCopies: StaleCopies;
  readonly nodeDirectory: NodeDirectory;
  readonly links: Links;
  readonly queue: Pick<Queue, 'dispatcher' | 'cancel' | 'volumesChanged' | 'leaseExpired'>;
  readonly admission: Admission;
  readonly tasks: TaskReader;
  readonly clock: Clock;
  readonly log: Log;
  /** Aborted when the controller stops. */
  readonly stopping: AbortSignal;
}

export interface ReplaceOptions {
  readonly node?: string | undefined;
  readonly replace?: boolean | undefined;
  readonly stop?: boolean | undefined;
  readonly project?: string;
  readonly project_directory?: string;
}

interface CopyOptions {
  /** Read the files while they change, instead of taking a consistent copy. */
  readonly live?: boolean | undefined;
  readonly max_pause_ms?: number | undefined;
}

const stopPollMs = 100;
/** How long an operation waits for the users of a volume to stop. */
const stopMsMax = 10 * 60_000;

export class VolumeTransfers {
  readonly #deps: TransferDeps;
  /** The volumes of the running exports and imports, whose speed a client controls. */
  readonly #streamed: VolumeRecord[] = [];

  /** By volume or host path, the end of the round of replication that is reading it. It never rejects. */
  readonly rounds = new Map<string, Promise<unknown>>();

  constructor(deps: TransferDeps) {
    this.#deps = deps;
  }

  /** Returns a volume that the caller owns. Throws NOT_FOUND or PERMISSION_DENIED. */
  authorised(caller: AuthenticatedCaller, name: string): VolumeRecord {
    const { volumes, access } = this.#deps;
    const volume = volumes.find(name);
    if (volume === undefined)
      throw noSuch(
        'volume',
        name,
        volumes.all.map((one) => one.name),
      );
    access.require(caller, 'volume.manage', volume);
    return volume;
  }

  /** Returns the id of a node that may store volumes and backups. */
  storageNode(nameOrId: string): string {
    const { id, name, isUntrusted, roles } = this.#deps.nodeDirectory.find(nameOrId);
    if (!isUntrusted && roles.includes('worker')) return id;
    throw new MusterError('INVALID_ARGUMENT', `the node ${name} cannot store volumes or backups`, {
      details: isUntrusted ? 'the node is untrusted' : 'the node is not a worker',
    });
  }

  /** Runs `work` while no task uses the volume. Replicas that it stops start again afterwards. */
  async #exclusively(
    name: string,
    signal: AbortSignal,
    work: () => Promise<Warnings>,
  ): Promise<Warnings> {
    const { volumes, queue, stopping } = this.#deps;
    const { locations } = volumes;
    const purpose = 'the import operation';
    if (locations.lockOf(name))
      throw new MusterError('CONFLICT', `${locations.lockOf(name)} is using volume ${name}`);
    locations.locks.set(name, purpose);
    try {
      this.#assertStoppable(name, true);
      await unlessAborted(this.rounds.get(name), signal);
      await this.stopAll(
        () => locations.usersOf(name),
        `stopped for ${purpose} on volume ${name}`,
        signal,
      );
      return await work();
    } finally {
      locations.locks.delete(name);
      if (!stopping.aborted) queue.volumesChanged();
    }
  }

  /** Cancels tasks, and waits until none is left. */
  async stopAll(
    remaining: () => readonly string[],
    reason: string,
    signal: AbortSignal,
  ): Promise<void> {
    const { queue, clock } = this.#deps;
    signal.throwIfAborted();
    await Promise.allSettled(remaining().map((taskId) => queue.cancel(taskId, reason)));
    const deadlineMs = clock.now() + stopMsMax;
    while (remaining().length > 0) {
      signal.throwIfAborted();
      if (clock.now() > deadlineMs)
        throw new MusterError('TIMEOUT', `task ${remaining()[0]} did not stop`);
      await new Promise<void>((resolve) => clock.after(stopPollMs, resolve));
    }
  }

  /** Throws unless the volume is idle, or `stop` is set and the caller may stop its replicas. */
  #checkStop(caller: AuthenticatedCaller, name: string, stop = false): void {
    const { volumes, queue, access } = this.#deps;
    this.#assertStoppable(name, stop);
    for (const id of volumes.locations.usersOf(name)) {
      const task = queue.dispatcher.task(id);
      if (task) access.require(caller, 'task.manage', task);
    }
  }

  #assertStoppable(name: string, stop: boolean): void {
    const { volumes, queue } = this.#deps;
    for (const id of volumes.locations.usersOf(name)) {
      const { spec, group = null, nodeId } = queue.dispatcher.task(id) ?? {};
      const isReplica = spec?.lifetime === 'service' && group !== null;
      if (isReplica && stop) {
        this.#assertOnline(nodeId ?? '');
        continue;
      }
      throw new MusterError('CONFLICT', `the volume ${name} is in use`, {
        details: `used by ${isReplica ? spec.name : `task ${id}`}`,
        reason: isReplica ? { code: 'needs_option', field: 'stop' } : undefined,
        suggestion: isReplica
          ? 'pass --stop to stop the service, and start it again afterwards'
          : 'wait for that task, or cancel it',
      });
    }
  }

  #assertOnline(nodeId: string): void {
    const { name, state } = this.#deps.nodeDirectory.find(nodeId);
    if (state !== 'online') throw new MusterError('UNAVAILABLE', `the node ${name} is ${state}`);
  }

  #hasWriter(name: string): boolean {
    const { volumes, queue } = this.#deps;
    const users = volumes.locations.usersOf(name).map((id) => queue.dispatcher.task(id));
    return users.some((task) => task && writtenVolumesOf(task.spec).includes(name));
  }

  /** Runs a job that reads the volume. If a workload writes to it, the job reads a consistent copy. */
  async #readConsistently(
    { name, nodeId }: VolumeRecord,
    { live, max_pause_ms: pauseMsMax }: CopyOptions,
    tracker: Tracker,
    read: (source: { readonly copy?: string }) => Promise<Warnings>,
  ): Promise<Warnings> {
    const { copier } = this.#deps;
    const hadWriter = this.#hasWriter(name);
    if (live || !hadWriter) {
      const warnings = await read({});
      if (!hadWriter && !this.#hasWriter(name)) return warnings;
      return [
        'a workload was using the volume, so the copy of a database may be inconsistent',
        ...warnings,
      ];
    }
    const refuse = (error: unknown): never => {
      throw new MusterError(toMusterError(error).code, `cannot take a consistent copy of ${name}`, {
        details: `${errorText(error)}; stop the volume's services, raise --max-pause, or pass --live to read the files while they change`,
      });
    };
    using copy = await copier.temporary(nodeId).catch(refuse);
    const { omissions } = await copier
      .snapshot(
        {
          id: copy.id,
          fromId: nodeId,
          names: [name],
          paths: [],
          live: [],
          accounts: [],
          pauseMsMax,
        },
        tracker,
      )
      .catch(refuse);
    return [...new Set([...omissions, ...(await read({ copy: copy.id }))])];
  }

  /** Throws CONFLICT if the volume is part of a replicated application. */
  assertNotReplicated(name: string): void {
    const { volumes, services } = this.#deps;
    const covers = volumes.replications
      .all()
      .some(([, { ref }]) => applicationOf(ref, services.all).volumes.includes(name));
    if (!covers) return;
    throw new MusterError('CONFLICT', `the volume ${name} is replicated`, {
      suggestion: `move it with muster volumes promote ${name}, or first run: muster volumes replicate ${name} --off`,
    });
  }

  /** Counts an export or import until the result is disposed. Throws RESOURCE_EXHAUSTED. */
  #claimStream(volume: VolumeRecord): Disposable {
    const max = serviceLimits.volumeStreamsMax;
    const onNode = this.#streamed.filter(({ nodeId }) => nodeId === volume.nodeId);
    const own = onNode.filter(({ owner }) => owner === volume.owner);
    if (onNode.length >= max || own.length >= max / 2) {
      throw new MusterError('RESOURCE_EXHAUSTED', 'too many exports and imports on the node', {
        details: `the limit is ${max}, and half of that per owner`,
        suggestion: 'wait for one to finish; see: muster volumes operations',
      });
    }
    this.#streamed.push(volume);
    return {
      [Symbol.dispose]: () => void this.#streamed.splice(this.#streamed.indexOf(volume), 1),
    };
  }

  async export(
    caller: AuthenticatedCaller,
    volume: VolumeRecord,
    options: CopyOptions,
    output: NonNullable<JobStreams['output']>,
    signal: AbortSignal,
  ) {
    const { name, nodeId } = volume;
    const job = { action: 'export', name } as const;
    const { jobs, operations } = this.#deps;
    using _ = this.#claimStream(volume);
    await operations.start({ kind: 'export', ...subjectOf(caller, name) }, (context) => {
      const tracker = { ...context, signal: AbortSignal.any([signal, context.signal]) };
      return this.#readConsistently(volume, options, tracker, (source) => {
        const { begin, report } = tracker;
        begin('sending the archive');
        return jobs.run({ nodeId, job: { ...job, ...source } }, tracker.signal, { output, report });
      });
    }).ended;
  }

  async import(
    caller: AuthenticatedCaller,
    name: string,
    options: ReplaceOptions,
    input: Readable,
    signal: AbortSignal,
  ): Promise<DataOperationView> {
    const job = { action: 'import', name } as const;
    const volume = this.#planReplacement(caller, name, options);
    const { jobs, operations } = this.#deps;
    using _ = this.#claimStream(volume);
    const { view, ended } = operations.start(
      { kind: 'import', ...subjectOf(caller, name) },
      (context) => {
        const either = AbortSignal.any([signal, context.signal]);
        return this.#replace(volume, either, () => {
          context.begin('receiving the archive');
          // The node replaces the files as soon as it has the whole archive.
          input.once('end', () => either.aborted || context.stepToCommit().apply());
          return jobs.run({ nodeId: volume.nodeId, job }, either, {
            input,
            report: context.report,
          });
        });
      },
    );
    await ended;
    return operations.show(view.id);
  }

  /** Checks a request to create or replace a volume, and returns the record that it will have. */
  #planReplacement(
    caller: AuthenticatedCaller,
    name: string,
    options: ReplaceOptions,
  ): VolumeRecord {
    const { volumes, nodeDirectory, queue, admission, clock } = this.#deps;
    admission.check(['access'], { command: [], volumes: [{ name, target: '/data' }] }, { caller });
    const known = volumes.find(name);
    // A grant allows mounting a volume, but not replacing it.
    if (known) this.authorised(caller, name);
    if (known && !options.replace) {
      throw new MusterError('CONFLICT', `the volume ${name} already exists`, {
        reason: { code: 'needs_option', field: 'replace' },
        suggestion: 'pass --replace to overwrite its files, or use another name',
      });
    }
    this.#checkStop(caller, name, options.stop);
    const homeId = known?.nodeId;
    const home = nodeDirectory.list().find(({ id, state }) => id === homeId && state !== 'removed');
    const nodeId = this.destination(options.node ?? home?.id, known?.nodeId);
    if (known && nodeId !== known.nodeId) this.assertNotReplicated(name);
    // A service that names the volume has reserved it for its owner.
    const [user] = specUsers({ ...this.#deps, tasks: queue.dispatcher }, 'volumes', name);
    const { owner, ownerId } = user ?? ownedBy(caller.principal);
    const { project, project_directory: directory } = options;
    const member = project && { project: { name: project, ...(directory && { directory }) } };
    return {
      ...(known ?? { name, owner, ownerId, createdAt: clock.wallNow(), ...member }),
      nodeId,
    };
  }

  /** Returns the id of the named node, or of the only worker, if it can receive data. */
  destination(node: string | undefined, currentId: string | undefined): string {
    const { nodeDirectory } = this.#deps;
    const workers = nodeDirectory
      .list()
      .filter((it) => it.state === 'online' && !it.isUntrusted && it.roles.includes('worker'));
    const chosen = node ?? (workers.length === 1 ? workers[0]?.id : undefined);
    if (chosen === undefined) {
      throw new MusterError('INVALID_ARGUMENT', 'no node specified for the volume', {
        reason: { code: 'needs_option', field: 'node' },
        suggestion: `pass --on with one of: ${workers.map(({ name }) => name).join(', ')}`,
      });
    }
    const nodeId = this.storageNode(chosen);
    this.#assertOnline(nodeId);
    const closed = nodeDirectory.live(nodeId)?.closedReason ?? null;
    if (closed === null || nodeId === currentId) return nodeId;
    throw new MusterError('UNAVAILABLE', 'the node accepts no new volumes', { details: closed });
  }

  /** @param work Writes the volume's files on `volume.nodeId`. */
  #replace(
    volume: VolumeRecord,
    signal: AbortSignal,
    work: () => Promise<Warnings>,
  ): Promise<Warnings> {
    const { volumes, staleCopies } = this.#deps;
    const { name, nodeId } = volume;
    const previousId = volumes.find(name)?.nodeId ?? nodeId;
    return this.#exclusively(name, signal, async () => {
      const earlier = this.setAsideWarnings([name]);
      const warnings: string[] = [];
      const isNew = volumes.find(name) === undefined;
      const write = async () => {
        if (isNew || previousId !== nodeId) await staleCopies.makeRoom(volume);
        else await staleCopies.clear(volume);
        warnings.push(...(await work()));
      };
      await (isNew ? volumes.reserve(volume, write) : write());
      const replacedAt = this.#deps.clock.wallNow();
      await volumes.place({ ...volume, ...volumes.find(name), nodeId, replacedAt });
      // The request is retried if it times out, or if the node is offline.
      await staleCopies.clear({ name, nodeId: previousId }).catch(() => staleCopies.wake());
      return [...warnings, ...this.setAsideWarnings([name]).filter((it) => !earlier.includes(it))];
    });
  }

  /** Names the volumes that were set aside from these ones. */
  setAsideWarnings(names: readonly string[]): Warnings {
    const { volumes, nodeDirectory } = this.#deps;
    return volumes.all.flatMap(({ name, nodeId, setAsideFrom: from = '' }) =>
      names.includes(from)
        ? `the files of ${from} on ${nodeDirectory.live(nodeId)?.name ?? 'a removed node'} may be newer, so they are kept as the volume ${name}`
        : [],
    );
  }
}

const subjectOf = ({ principal }: AuthenticatedCaller, name: string) => ({
  name,
  by: ownedBy(principal),
  covers: { services: [], volumes: [name] },
});
