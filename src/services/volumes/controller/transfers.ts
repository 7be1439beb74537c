/**
 * Exports, imports and moves volumes, and tracks these operations and those of backups.
 *
 * Invariants: a volume has at most one operation at a time. An exclusive operation runs while no task is
 * placed with the volume. Operations exist only in memory, so a restart of the controller ends them, and
 * any services that they stopped start again.
 */

import { randomUUID } from 'node:crypto';
import type { Readable } from 'node:stream';
import type { Authoriser } from '../../../access/controller.ts';
import { mountedVolumesOf, writtenVolumesOf } from '../../../domain/tasks/storage-spec.ts';
import { errorText, MusterError } from '../../../lib/errors.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import type { Log } from '../../../lib/ports/log.ts';
import { ownedBy } from '../../../lib/principals.ts';
import { printable } from '../../../lib/printable.ts';
import { isoTime } from '../../../lib/wall-time.ts';
import type { NodeDirectory } from '../../../nodes/controller/directory.ts';
import type { AuthenticatedCaller } from '../../../platform/http/api/caller.ts';
import type { Links } from '../../../platform/link/controller/links.ts';
import { noSuch } from '../../../platform/store/controller/collection.ts';
import type { Admission } from '../../../tasks/admission/admission.ts';
import type { Queue } from '../../../tasks/controller/queue.ts';
import type { TaskOperations } from '../../../tasks/controller/tasks.ts';
import { specUsers, type TaskCreators } from '../../controller/spec-references.ts';
import { serviceLimits } from '../../limits.ts';
import type { VolumeOperationView } from '../api.ts';
import type { VolumeRecord, Volumes } from '../controller.ts';
import type { JobStreams, NodeJobs } from './node-jobs.ts';
import type { StaleCopies } from './stale-copies.ts';

export interface TransferDeps extends TaskCreators {
  readonly access: Authoriser;
  readonly volumes: Volumes;
  readonly jobs: NodeJobs;
  readonly staleCopies: StaleCopies;
  readonly nodeDirectory: NodeDirectory;
  readonly links: Links;
  readonly queue: Pick<Queue, 'dispatcher' | 'cancel' | 'volumesChanged'>;
  readonly admission: Admission;
  readonly tasks: TaskOperations;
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

export type Warnings = readonly string[];

export interface Operation {
  readonly view: VolumeOperationView;
  /** Rejects if the operation fails. */
  readonly ended: Promise<unknown>;
}

const stopPollMs = 100;
/** How long an operation waits for the users of a volume to stop. */
const stopMsMax = 10 * 60_000;

export class VolumeTransfers {
  readonly #deps: TransferDeps;
  /** The running and the recently ended operations by id, oldest first. */
  readonly #operations = new Map<string, VolumeOperationView>();
  readonly #running = new Map<string, VolumeOperationView>();
  /** The volumes of the running exports and imports, whose speed a client controls. */
  readonly #streamed: VolumeRecord[] = [];

  constructor(deps: TransferDeps) {
    this.#deps = deps;
  }

  /** Throws NOT_FOUND. */
  operation(id: string): VolumeOperationView {
    const found = this.#operations.get(id);
    if (found) return found;
    throw new MusterError('NOT_FOUND', 'there is no such operation', {
      details: 'the controller may have restarted, which interrupts operations on volumes',
      suggestion: 'check the volume with `muster volumes list`, and run the command again',
    });
  }

  /** The volume's running operation, or else the last one that is still known. */
  latest(name: string): VolumeOperationView | null {
    return [...this.#operations.values()].findLast(({ volume }) => volume === name) ?? null;
  }

  isBusy(name: string): boolean {
    return this.#running.has(name);
  }

  /** Throws CONFLICT while the volume has an operation. */
  assertNotBusy(name: string): void {
    const running = this.#running.get(name);
    if (running === undefined) return;
    throw new MusterError('CONFLICT', `the ${running.kind} of volume ${name} is still running`, {
      suggestion: 'wait for it to finish; see: muster volumes list',
    });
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

  /** Starts an operation. Throws CONFLICT if the volume already has one. */
  start(
    kind: VolumeOperationView['kind'],
    volume: string,
    work: () => Promise<Warnings>,
  ): Operation {
    this.assertNotBusy(volume);
    const { clock, log } = this.#deps;
    const id = randomUUID();
    const view = {
      id,
      kind,
      volume,
      state: 'running',
      error: null,
      started_at: isoTime(clock.wallNow()),
    } as const;
    this.#operations.set(id, view);
    this.#running.set(volume, view);
    const [oldest] = this.#operations.values().filter(({ state }) => state !== 'running');
    if (oldest && this.#operations.size > serviceLimits.volumeOperationsMax)
      this.#operations.delete(oldest.id);
    const ended = work().finally(() => this.#running.delete(volume));
    ended.then(
      (warnings) =>
        this.#operations.set(id, {
          ...view,
          state: 'succeeded',
          warnings: warnings.map((line) => printable(line)),
        }),
      (cause: unknown) => {
        const error = printable(errorText(cause));
        log.warn('a volume operation failed', { kind, volume, problem: error });
        this.#operations.set(id, { ...view, state: 'failed', error });
      },
    );
    return { view, ended };
  }

  /** Runs `work` while no task uses the volume. Replicas that it stops start again afterwards. */
  async exclusively(name: string, work: () => Promise<Warnings>): Promise<Warnings> {
    const { volumes, queue, clock, stopping } = this.#deps;
    const { locations } = volumes;
    const purpose = `the ${this.#running.get(name)?.kind} operation`;
    locations.locks.set(name, purpose);
    try {
      this.#assertStoppable(name, true);
      for (const taskId of locations.usersOf(name))
        await queue
          .cancel(taskId, `stopped for ${purpose} on volume ${name}`)
          .catch(() => undefined);
      const deadlineMs = clock.now() + stopMsMax;
      while (locations.usersOf(name).length > 0) {
        stopping.throwIfAborted();
        if (clock.now() > deadlineMs)
          throw new MusterError('TIMEOUT', `the workloads that use volume ${name} did not stop`);
        await new Promise<void>((resolve) => clock.after(stopPollMs, resolve));
      }
      return await work();
    } finally {
      locations.locks.delete(name);
      if (!stopping.aborted) queue.volumesChanged();
    }
  }

  /** Throws unless the volume is idle, or `stop` is set and the caller may stop its replicas. */
  checkStop(caller: AuthenticatedCaller, name: string, stop = false): void {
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

  /** Returns a warning if a workload can write to the volume while it is copied. */
  writerWarnings(name: string, advice: string): Warnings {
    const { volumes, queue } = this.#deps;
    const users = volumes.locations.usersOf(name).map((id) => queue.dispatcher.task(id));
    if (!users.some((task) => task && writtenVolumesOf(task.spec).includes(name))) return [];
    return [`a workload was using the volume; for a consistent copy of a database, ${advice}`];
  }

  /** Counts an export or import until the result is disposed. Throws RESOURCE_EXHAUSTED. */
  #claimStream(volume: VolumeRecord): Disposable {
    const max = serviceLimits.volumeStreamsMax;
    const onNode = this.#streamed.filter(({ nodeId }) => nodeId === volume.nodeId);
    const own = onNode.filter(({ owner }) => owner === volume.owner);
    if (onNode.length >= max || own.length >= max / 2) {
      throw new MusterError('RESOURCE_EXHAUSTED', 'too many exports and imports on the node', {
        details: `the limit is ${max}, and half of that per owner`,
        suggestion: 'wait for one to finish; see: muster volumes list',
      });
    }
    this.#streamed.push(volume);
    return {
      [Symbol.dispose]: () => void this.#streamed.splice(this.#streamed.indexOf(volume), 1),
    };
  }

  async export(
    volume: VolumeRecord,
    output: NonNullable<JobStreams['output']>,
    signal: AbortSignal,
  ) {
    const { name, nodeId } = volume;
    const job = { action: 'export', name, must_be_idle: false } as const;
    const work = async () => [
      ...this.writerWarnings(name, 'stop it first'),
      ...(await this.#deps.jobs.run({ nodeId, job }, signal, { output })),
    ];
    using _ = this.#claimStream(volume);
    await this.start('export', name, work).ended;
  }

  async import(
    caller: AuthenticatedCaller,
    name: string,
    options: ReplaceOptions,
    input: Readable,
    signal: AbortSignal,
  ): Promise<VolumeOperationView> {
    const job = { action: 'import', name, is_snapshot: false } as const;
    const volume = this.planReplacement(caller, name, options);
    const work = () => this.#deps.jobs.run({ nodeId: volume.nodeId, job }, signal, { input });
    using _ = this.#claimStream(volume);
    const { view, ended } = this.replace('import', volume, work);
    await ended;
    return this.operation(view.id);
  }

  /**
   * Checks a request to create or replace a volume, and returns the record that it will have.
   * @param defaultNodeId The node of a new volume if the request names none.
   */
  planReplacement(
    caller: AuthenticatedCaller,
    name: string,
    options: ReplaceOptions,
    defaultNodeId?: string,
  ): VolumeRecord {
    const { volumes, nodeDirectory, queue, admission, clock } = this.#deps;
    admission.check(
      ['access', 'command'],
      { command: [], volumes: [{ name, target: '/data' }] },
      { caller },
    );
    const known = volumes.find(name);
    // A grant allows mounting a volume, but not replacing it.
    if (known) this.authorised(caller, name);
    if (known && !options.replace) {
      throw new MusterError('CONFLICT', `the volume ${name} already exists`, {
        suggestion: 'pass --replace to overwrite its files, or use another name',
      });
    }
    this.checkStop(caller, name, options.stop);
    const homeId = known?.nodeId ?? defaultNodeId;
    const home = nodeDirectory.list().find(({ id, state }) => id === homeId && state !== 'removed');
    const nodeId = this.#destination(options.node ?? home?.id, known);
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

  #destination(node: string | undefined, known: VolumeRecord | undefined): string {
    const { nodeDirectory } = this.#deps;
    const workers = nodeDirectory
      .list()
      .filter((it) => it.state === 'online' && !it.isUntrusted && it.roles.includes('worker'));
    const chosen = node ?? (workers.length === 1 ? workers[0]?.id : undefined);
    if (chosen === undefined) {
      throw new MusterError('INVALID_ARGUMENT', 'no node specified for the volume', {
        suggestion: `pass --on with one of: ${workers.map(({ name }) => name).join(', ')}`,
      });
    }
    const nodeId = this.storageNode(chosen);
    this.#assertOnline(nodeId);
    const closed = nodeDirectory.live(nodeId)?.closedReason ?? null;
    if (closed === null || nodeId === known?.nodeId) return nodeId;
    throw new MusterError('UNAVAILABLE', 'the node accepts no new volumes', { details: closed });
  }

  /** Starts an operation in which `work` writes the volume's files on `volume.nodeId`. */
  replace(
    kind: VolumeOperationView['kind'],
    volume: VolumeRecord,
    work: () => Promise<Warnings>,
  ): Operation {
    const { volumes, staleCopies } = this.#deps;
    const { name, nodeId } = volume;
    const previousId = volumes.find(name)?.nodeId ?? nodeId;
    return this.start(kind, name, () =>
      this.exclusively(name, async () => {
        await staleCopies.delete(volume);
        const warnings: string[] = [];
        const write = async () => void warnings.push(...(await work()));
        await (volumes.find(name) ? write() : volumes.reserve(volume, write));
        await volumes.place({ ...volume, ...volumes.find(name), nodeId });
        // The deletion is retried if it outlasts the request, or if the node is offline.
        await staleCopies.delete({ name, nodeId: previousId }).catch(() => staleCopies.wake());
        return warnings;
      }),
    );
  }

  move(
    caller: AuthenticatedCaller,
    name: string,
    node: string,
    stop: boolean | undefined,
  ): Operation {
    const { jobs, stopping } = this.#deps;
    const source = this.authorised(caller, name);
    const volume = this.planReplacement(caller, name, { node, stop, replace: true });
    if (volume.nodeId === source.nodeId)
      throw new MusterError('CONFLICT', `the volume ${name} is already on ${node}`);
    this.#assertOnline(source.nodeId);
    this.#assertUsersCanFollow(volume, source.project?.name);
    const from = {
      nodeId: source.nodeId,
      job: { action: 'export', name, must_be_idle: true },
    } as const;
    const to = {
      nodeId: volume.nodeId,
      job: { action: 'import', name, is_snapshot: false },
    } as const;
    return this.replace('move', volume, () => jobs.pipe(from, to, stopping));
  }

  /** Throws CONFLICT if a running replica could not start on the volume's new node. */
  #assertUsersCanFollow({ name, nodeId }: VolumeRecord, project: string | undefined): void {
    const { volumes, queue } = this.#deps;
    for (const id of volumes.locations.usersOf(name)) {
      const task = queue.dispatcher.task(id);
      if (task === undefined) continue;
      const { volumes: _volumes, ...spec } = task.spec;
      const others = mountedVolumesOf(task.spec).filter((other) => other !== name);
      const isLeftBehind = volumes.locations.findOnOtherNode(nodeId, others) !== undefined;
      const eligible = queue.dispatcher.nodesFor(spec, task.owner);
      if (!isLeftBehind && eligible.some((node) => node.id === nodeId)) continue;
      if (project !== undefined) {
        throw new MusterError('CONFLICT', `the volume ${name} cannot leave its running project`, {
          suggestion: `run muster projects stop ${project}, move each of its volumes, and then run muster deploy -f again`,
        });
      }
      throw new MusterError('CONFLICT', `the service ${spec.name} could not run on the new node`, {
        details: isLeftBehind
          ? `it also uses ${others.join(', ')}`
          : 'its placement rules exclude that node',
        suggestion: 'stop the service, move all of its volumes, and then deploy or start it again',
      });
    }
  }
}
