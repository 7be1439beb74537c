/**
 * Moves an application to a node that has a copy of its data. A move stops the services, takes a final copy
 * if it can, and commits the new location together with an activation.
 */

import { randomUUID } from 'node:crypto';
import { isDeepStrictEqual } from 'node:util';
import { hostMountsOf } from '../../../domain/tasks/storage-spec.ts';
import { errorText, MusterError, toMusterError } from '../../../lib/errors.ts';
import { ownedBy, ownedByCluster } from '../../../lib/principals.ts';
import type { AuthenticatedCaller } from '../../../platform/http/api/caller.ts';
import type { Step } from '../../../platform/store/controller/collection.ts';
import { specUsers } from '../../services/controller/spec-references.ts';
import { type Activation, asideName, type VolumeRecord } from '../controller.ts';
import {
  type Application,
  type ApplicationRef,
  applicationOf,
  tieOf,
} from '../model/application.ts';
import { planDataMove } from '../model/relocation.ts';
import type { Copy } from '../model/replication.ts';
import type { Activations } from './activations.ts';
import type { ApplicationDeps, Applications } from './applications.ts';
import { type BackupHooks } from './backup-hooks.ts';
import type { Operation, OperationContext, Warnings } from './operations.ts';
import { obstaclesTo, roomOn } from './standby.ts';

export interface MoveDeps extends ApplicationDeps {
  readonly applications: Applications;
  readonly activations: Activations;
}

type Deps = MoveDeps & { backups(): BackupHooks };

interface Relocation {
  /** The id of the copy. */
  readonly id: string;
  readonly ref: ApplicationRef;
  readonly fromId: string;
  readonly toId: string;
  /** Null if only the final copy will exist. */
  readonly copy: Copy | null;
  /** Runs while the services are stopped. Without it, the files on the source are set aside. */
  readonly finalCopy: (() => Promise<Copy>) | null;
  /** Returns further steps for the commit, or throws to cancel the move. */
  confirm(copy: Copy): readonly Step[];
}

/** The interval at which a move checks whether jobs have freed its destination. */
const roomCheckMs = 1000;

/** How to move a service that has `--on`. A deployment for the new node must follow the data. */
function adviceToRepin({ services, paths }: Application, node: string): string | undefined {
  const [only, ...others] = services;
  if (!only?.spec.requirements?.node || only.project || tieOf(only)) return undefined;
  if (others.length > 0 || paths.length > 0) return undefined;
  return `run \`muster services stop ${only.name}\`, repeat this command, and then run \`muster services update ${only.name} --on ${node}\``;
}

export class Moves {
  readonly #deps: Deps;

  constructor(deps: Deps) {
    this.#deps = deps;
  }

  #applicationOf(ref: ApplicationRef): Application {
    return applicationOf(ref, this.#deps.services.all);
  }

  /** The volumes and paths of the application that a copy lacks. */
  uncopied({ ref, copy }: Pick<Relocation, 'ref' | 'copy'>): readonly string[] {
    const { volumes, paths } = this.#applicationOf(ref);
    return [
      ...volumes.filter(
        (name) => this.#deps.volumes.findUsed(name) && !copy?.volumes.includes(name),
      ),
      ...paths.flatMap(({ source }) =>
        copy?.paths.some((it) => it.source === source) ? [] : source,
      ),
    ];
  }

  assertMovable(
    route: Pick<Relocation, 'ref' | 'fromId' | 'toId'>,
    suggestion = 'deploy it again without that restriction, or protect the data with muster backup',
  ): void {
    const obstacles = obstaclesTo(
      this.#applicationOf(route.ref),
      route,
      this.#deps.queue.dispatcher,
    );
    if (obstacles.length === 0) return;
    throw new MusterError('CONFLICT', `${route.ref.name} is tied to its node`, {
      details: obstacles.join('; '),
      suggestion,
    });
  }

  /** Starts to move an application that is not replicated. */
  move(caller: AuthenticatedCaller, name: string, node: string, mayStop = false): Operation {
    const { applications, transfers, operations, copier } = this.#deps;
    const ref = applications.require(name);
    const application = this.#applicationOf(ref);
    applications.authorise(caller, application);
    if (applications.replicationsOf(application).length > 0)
      throw new MusterError('CONFLICT', `${name} is replicated`, {
        suggestion: `move it with \`muster volumes promote ${name}\`, or first run \`muster volumes replicate ${name} --off\``,
      });
    const toId = transfers.destination(node, undefined);
    const fromId = applications.nodesOf(application).find((id) => id !== toId);
    if (fromId === undefined)
      throw new MusterError('CONFLICT', `${name} has no data outside ${node}`);
    const subject = {
      kind: 'move',
      name,
      by: ownedBy(caller.principal),
      covers: application,
    } as const;
    if (!applications.isMember(fromId))
      return operations.start(subject, (context) => this.#adopt(ref, fromId, toId, context));
    const running = application.services.filter(
      (it) => applications.replicasOf({ services: [it] }).length > 0,
    );
    if (running.length > 0 && !mayStop)
      throw new MusterError('CONFLICT', `${name} is in use`, {
        details: `used by ${running.map((it) => it.name).join(', ')}`,
        suggestion: 'pass --stop to stop its services, and start them on the new node',
      });
    for (const id of [fromId, toId]) copier.assertAble(id);
    // A stopped service may be deployed again with other placement rules.
    if (running.length > 0)
      this.assertMovable({ ref, fromId, toId }, adviceToRepin(application, node));
    return operations.start(subject, (context) =>
      this.#move(caller, { ref, fromId, toId }, running.length > 0, context),
    );
  }

  /** Copies data in use twice, so that its services are stopped only for the changes in between. */
  async #move(
    caller: AuthenticatedCaller,
    route: Pick<Relocation, 'ref' | 'fromId' | 'toId'>,
    isInUse: boolean,
    context: OperationContext,
  ): Promise<Warnings> {
    const { applications, copier, staleCopies } = this.#deps;
    const { ref, fromId, toId } = route;
    using _ = this.#deps.services.reserveRoom(this.#applicationOf(ref).services, toId);
    await this.#untilRoom(route, context);
    const left = this.#applicationOf(ref).volumes;
    await copier.requireSpace(
      applications.contentOf(ref, this.#applicationOf(ref), fromId),
      toId,
      context,
    );
    using temporary = await copier.temporary(fromId, toId);
    const { id } = temporary;
    const warnings: string[] = [];
    const round = async (previous: Copy | null, isFinal: boolean) => {
      const application = this.#applicationOf(ref);
      applications.authorise(caller, application);
      // A single round needs no stage, and so no space on the source.
      const content = applications.contentOf(
        ref,
        application,
        fromId,
        isFinal && !previous ? ['*'] : [],
      );
      const copy = await copier.round({ ...content, id, isFinal }, toId, previous, context);
      warnings.push(...copy.omissions);
      return copy;
    };
    const first = isInUse
      ? await round(null, false).catch((error: unknown) => {
          if (toMusterError(error).code === 'UNAVAILABLE') throw error;
          warnings.push(`the services were stopped for the whole transfer: ${errorText(error)}`);
          return null;
        })
      : null;
    const notes = await this.relocate(
      { ...route, id, copy: first, finalCopy: () => round(first, true), confirm: () => [] },
      context,
    );
    // A request that fails is retried.
    for (const name of left)
      await staleCopies.clear({ name, nodeId: fromId }).catch(() => undefined);
    const backups = this.#deps
      .backups()
      .repositories()
      .filter(({ name }) => name === ref.name);
    if (backups.length > 0 && backups.every(({ nodeId }) => nodeId === toId))
      warnings.push(
        `${ref.name} and all its backups are now on one node; add a destination elsewhere with muster backup`,
      );
    return [...new Set([...warnings, ...notes])];
  }

  /** Waits until the services could start on their destination. They keep running meanwhile. */
  async #untilRoom(
    { ref, toId }: Pick<Relocation, 'ref' | 'toId'>,
    { begin, signal }: OperationContext,
  ): Promise<void> {
    const { queue, clock } = this.#deps;
    const node = queue.dispatcher.node(toId)?.name ?? toId;
    const room = () => roomOn(toId, this.#applicationOf(ref), queue.dispatcher);
    if (room() === 'later') begin(`waiting for jobs on ${node} to end`);
    while (room() === 'later') {
      await new Promise<void>((resolve) => clock.after(roomCheckMs, resolve));
      signal.throwIfAborted();
    }
    if (room() === 'never')
      throw new MusterError('UNSATISFIABLE', `${node} has no room for ${ref.name}`, {
        suggestion: 'stop a service there, or reserve less; `muster nodes` shows what is free',
      });
  }

  /** Takes over the volumes of a removed node from the node as which its machine has joined again. */
  async #adopt(
    ref: ApplicationRef,
    fromId: string,
    nodeId: string,
    context: OperationContext,
  ): Promise<Warnings> {
    const { applications, volumes, services, jobs, staleCopies } = this.#deps;
    const application = this.#applicationOf(ref);
    const lost = application.volumes
      .flatMap((name) => volumes.find(name) ?? [])
      .filter((it) => it.nodeId === fromId);
    const names = lost.flatMap(({ name, isUnused }) => (isUnused ? [] : name));
    for (const name of names) await staleCopies.clear({ name, nodeId });
    const found =
      names.length > 0
        ? await jobs.measure(nodeId, names, context.signal)
        : new Map<string, number>();
    const missing = names.filter((name) => !found.has(name));
    if (missing.length > 0)
      throw new MusterError(
        'NOT_FOUND',
        `the node of ${missing.join(', ')} was removed, and this node does not have the files`,
        {
          details: 'join that machine again, or use muster restore',
        },
      );
    await applications.whileStopped(application, `the move of ${ref.name}`, context, () => {
      const current = this.#applicationOf(ref).services;
      const movedPaths = lost.flatMap(({ movedPath }) => movedPath ?? []);
      return volumes.commit([
        ...lost.flatMap((it) => volumes.stepsToPlace({ ...it, nodeId }, true)),
        ...services.stepsToMove(current, { nodeId, movedPaths }),
        context.stepToCommit(),
      ]);
    });
    staleCopies.wake();
    return application.paths.flatMap(({ source, project }) =>
      project ? `to approve ${source} on the new node, run muster deploy there` : [],
    );
  }

  async relocate(relocation: Relocation, context: OperationContext): Promise<Warnings> {
    const { signal } = context;
    const { applications, activations, volumes, copier, staleCopies, transfers } = this.#deps;
    const { id, ref, fromId, toId, finalCopy } = relocation;
    const token = randomUUID();
    // A final copy will add the parts that are missing.
    if (relocation.copy && !(finalCopy && this.uncopied(relocation).length > 0))
      await activations.run(
        this.#plan(relocation, relocation.copy, token).activation,
        'check',
        signal,
      );
    const application = this.#applicationOf(ref);
    const movedPaths = application.services.flatMap(({ location }) => location?.movedPaths ?? []);
    using _ = applications.lockPaths(
      application,
      movedPaths.flatMap(({ homeId, source, isWritten }) =>
        homeId === toId && isWritten ? { nodeId: toId, source } : [],
      ),
      application.paths.flatMap(({ source, writable }) =>
        finalCopy && writable ? { nodeId: fromId, source } : [],
      ),
    );
    return await applications.whileStopped(
      application,
      `the move of ${ref.name}`,
      context,
      async () => {
        const content = applications.contentOf(ref, application, fromId);
        const written = content.paths.filter(({ source }) =>
          application.paths.some((it) => it.source === source && it.writable),
        );
        // They precede the final copy, so that any write that the copy lacks changes them.
        const fingerprints = finalCopy
          ? await copier.fingerprints({ ...content, id, paths: written }, signal)
          : undefined;
        const copy = finalCopy ? await finalCopy() : relocation.copy;
        if (copy === null)
          throw new MusterError('CONFLICT', `there is no complete copy of ${ref.name} yet`);
        const prepared = this.#plan(relocation, copy, token, fingerprints).activation;
        for (const { name } of prepared.volumes) await staleCopies.clear({ name, nodeId: toId });
        context.begin('setting the earlier data aside');
        await activations.run(prepared, 'prepare', signal);
        const earlier = transfers.setAsideWarnings(application.volumes);
        // Nothing is awaited from here until the commit.
        const { activation, steps, notes } = this.#plan(relocation, copy, token, fingerprints);
        if (
          !isDeepStrictEqual({ ...activation, asides: [] }, { ...prepared, asides: [] }) ||
          applications.tasksOf(this.#applicationOf(ref)).length > 0
        )
          throw new MusterError('CONFLICT', `${ref.name} was changed during its move; try again`);
        await volumes.commit([
          ...steps,
          ...relocation.confirm(copy),
          context.stepToCommit({ activationId: id }),
        ]);
        const setAside = transfers
          .setAsideWarnings(copy.volumes)
          .filter((it) => !earlier.includes(it));
        return [...notes, ...setAside, ...(await activations.apply(activation, context))];
      },
    );
  }

  /** Returns the changes that a move makes. Throws if the copy cannot be put into use. */
  #plan(
    { id, ref, fromId, toId: nodeId, finalCopy }: Relocation,
    copy: Copy,
    token: string,
    fingerprints: ReadonlyMap<string, string> = new Map(),
  ) {
    const { applications, volumes, services, queue, clock } = this.#deps;
    const uncopied = this.uncopied({ ref, copy });
    if (uncopied.length > 0)
      throw new MusterError(
        'CONFLICT',
        `${ref.name} has storage that was added after the last copy`,
        {
          details: `remove the services that use it, or wait for their node: ${uncopied.join(', ')}`,
        },
      );
    const application = this.#applicationOf(ref);
    const isTaken = (name: string) =>
      volumes.find(name) !== undefined ||
      specUsers({ ...this.#deps, tasks: queue.dispatcher }, 'volumes', name).some(() => true);
    const plan = planDataMove({ application, copy, fromId, toId: nodeId, fingerprints, isTaken });
    const { leaving, returning, subpaths, location } = plan;
    const arrived = {
      services: application.services.map((it) => ({ ...it, location })),
      volumes: [],
      paths: returning.map(({ source }) => ({ source, target: source })),
    };
    for (const { refusal } of applications.mountsOf(arrived, nodeId)) if (refusal) throw refusal;

    const createdAt = clock.wallNow();
    const kept = plan.volumes.flatMap((name) => volumes.find(name) ?? []);
    const retired = returning.flatMap((movedPath) => {
      const volume = volumes.find(movedPath.name);
      return volume ? { ...volume, movedPath } : [];
    });
    const created = leaving.map(({ movedPath }): VolumeRecord => {
      const user = application.services.find(({ spec }) =>
        hostMountsOf(spec).some(({ source }) => source === movedPath.source),
      );
      const { owner, ownerId } = user ?? ownedByCluster;
      return {
        name: movedPath.name,
        nodeId,
        owner,
        ownerId,
        createdAt,
        movedPath,
        ...(user?.project && { project: user.project }),
      };
    });
    const specs = application.services.map(({ spec }) => spec);
    const activation: Activation = {
      id,
      name: ref.name,
      nodeId,
      services: application.services.map(({ name }) => name),
      accounts: applications.accountsOf(application),
      volumes: [
        ...kept.flatMap(({ name, isUnused }) => (isUnused ? [] : { part: name, name })),
        ...leaving.map(({ part, movedPath: { name } }) => ({ part, name })),
      ].map((it) => ({ ...it, aside: asideName(it.name, token) })),
      targets: returning.map(({ name, source, isFile, isWritten, project, fingerprint }) => ({
        part: name,
        source,
        aside: asideName(name, token),
        is_file: isFile,
        is_read_only: !isWritten,
        user: applications.userOf(arrived, { nodeId, source }),
        keeps_owners: applications.hasContainerOwners(specs, { nodeId, source }),
        ...(subpaths.has(name) && { subpaths: subpaths.get(name) ?? [] }),
        ...(project && { project }),
        ...(fingerprint && { fingerprint }),
      })),
      asides: [...kept, ...created, ...retired].map(({ name, owner, ownerId, movedPath }) => ({
        name: asideName(name, token),
        nodeId,
        owner,
        ownerId,
        createdAt,
        setAsideFrom: movedPath?.source ?? name,
      })),
    };
    const isComplete = finalCopy !== null;
    const steps = [
      ...[...kept, ...created].flatMap((it) =>
        volumes.stepsToPlace({ ...it, nodeId }, isComplete && !it.isUnused),
      ),
      // A moved path that returns only in part may have files of a mount that has since been dropped.
      ...retired.flatMap((it) =>
        volumes.stepsToRetire(it, nodeId, isComplete && !subpaths.has(it.name)),
      ),
      ...services.stepsToMove(application.services, location),
      volumes.activations.put(id, activation),
    ];
    const from = queue.dispatcher.node(fromId)?.name ?? 'its node';
    const notes = leaving.map(
      ({ movedPath: { name, source } }) =>
        `until ${ref.name} returns to ${from}, the volume ${name} stands in for ${source}`,
    );
    if (
      location.movedPaths.some(({ project, homeId }) => project && !applications.isMember(homeId))
    )
      notes.push(
        `the node with the directory of ${ref.name} was removed; to return its files, run muster deploy in the same directory on the new machine, and then move ${ref.name} there from another node`,
      );
    return { activation, steps, notes };
  }
}
