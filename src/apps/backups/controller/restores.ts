/**
 * Restores a project, service or volume according to its plan.
 *
 * A restore fetches the images and data while the services still run, and stops them. One commit then stores
 * the deployment and an activation, which sets the old data aside. A part that is restored in place is only
 * verified before that commit, and the activation fetches it.
 */

import { untilPrepared } from '../../../domain/changes/preparing.ts';
import { shellWords } from '../../../lib/command-text.ts';
import { errorText, MusterError } from '../../../lib/errors.ts';
import { ownedBy, ownedByCluster } from '../../../lib/principals.ts';
import type { AuthenticatedCaller } from '../../../platform/http/api/caller.ts';
import { commitBy, type Step } from '../../../platform/store/controller/collection.ts';
import { specUsers } from '../../services/controller/spec-references.ts';
import { locatedSpec } from '../../services/model/data-location.ts';
import type { Operation, OperationContext, Warnings } from '../../volumes/controller/operations.ts';
import { type Tracker } from '../../volumes/controller/operations.ts';
import { type Activation, asideName, replacedPathsOf } from '../../volumes/controller.ts';
import { applicationOf, partsOf } from '../../volumes/model/application.ts';
import { type RestoreRequest } from '../api.ts';
import { type RestoreTarget, sourceOf } from '../model/backup-format.ts';
import { shrunkPartsOf } from '../model/history.ts';
import {
  fetchesOf,
  keptIn,
  type RestoredPart,
  type UndoRecord,
  undoLabel,
} from '../model/restore-plan.ts';
import { overwrittenBy } from '../model/restore-text.ts';
import { below } from '../model/selection.ts';
import type { Plan, RestorePlanDeps, RestorePlans } from './restore-plans.ts';
import type { Updates } from './updates.ts';

interface Deps extends RestorePlanDeps {
  readonly plans: RestorePlans;
  readonly updates: Updates;
}

const asideOf = (target: RestoreTarget, id: string) =>
  asideName('volume' in target ? target.volume : target.part, id);

export class Restores {
  readonly #deps: Deps;

  constructor(deps: Deps) {
    this.#deps = deps;
  }

  /** Rejects, without stopping any service, if there is no plan, or if its losses are not confirmed. */
  async restore(caller: AuthenticatedCaller, request: RestoreRequest): Promise<Operation> {
    const { plans, operations, secrets, restoreRecords, backups, repositories } = this.#deps;
    const plan = await plans.plan(caller, request);
    const {
      ref: { name },
      manifest,
      definition,
    } = plan;
    const lost = overwrittenBy(plans.viewOf(plan)).filter((it) => !request.in_place?.includes(it));
    if (lost.length > 0)
      throw new MusterError(
        'RESOURCE_EXHAUSTED',
        `there is no disk space for both the present and the restored files of ${lost.join(', ')}`,
        {
          suggestion: `${plan.alternatives}; or pass --in-place to delete the present files first, which cannot be undone`,
        },
      );
    const subject = { name, by: ownedBy(caller.principal), covers: this.#authorise(plan) };
    const snapshot = request.into || request.paths?.length ? undefined : request.snapshot;
    const undoes = request.undo ? 'restore' : operations.undoneBy(snapshot ?? 'latest');
    return operations.start({ kind: 'restore', undoes, ...subject }, async (context) => {
      const warnings = await this.#run(plan, request, context);
      if (restoreRecords.undos.get(name)) context.annotate({ undo: { id: name, undo: true } });
      // Comparing any other secret would let a forged backup test guesses of its value.
      const differing = manifest.secrets.filter(
        (it) =>
          definition?.specs.some((spec) => spec.secrets?.[it.name]) &&
          !secrets.holds(it.name, it.value),
      );
      const shrunk = backups.active.filter(
        (it) => it.name === name && shrunkPartsOf(it.history ?? {}).length > 0,
      );
      return [
        ...plan.notes,
        ...plan.left.map(({ path, reason }) => `${path} was left as it is: ${reason}`),
        ...warnings,
        ...shrunk.map(({ repository }) => {
          const command = ['muster', 'backup', name, '--to', repositories.describe(repository)];
          return `the backup stays degraded until the next one finds the data; run ${shellWords(command)}`;
        }),
        ...differing.map(
          (it) => `the secret ${it.name} keeps its value, which differs from that in the backup`,
        ),
      ];
    });
  }

  /** Whether all that the last restore has set aside is still on the node of the present data. */
  canUndo(name: string): boolean {
    const { volumes, plans, restoreRecords } = this.#deps;
    const undo = restoreRecords.undos.get(name);
    if (undo === undefined) return false;
    const nodeId = plans.nodeOf({ kind: undo.kind, name }) ?? undo.nodeId;
    return undo.parts.every(({ aside }) => volumes.find(aside)?.nodeId === nodeId);
  }

  /** See `BackupHooks.fetchInPlace`. */
  async fetchInPlace(activation: Activation, tracker: Tracker): Promise<Warnings> {
    const { restoreRecords, activations, repositories, backups } = this.#deps;
    const { id, targets } = activation;
    const { inPlace } = restoreRecords.pending.get(id) ?? {};
    if (inPlace === undefined) return [];
    tracker.begin('deleting the present data');
    await activations.run(activation, 'clear', tracker.signal);
    const warnings: string[] = [];
    for (const fetch of inPlace.fetches) {
      const target = targets.find((it) => it.is_direct && fetch.parts.includes(it.part));
      const job = { ...fetch, ...(target && { target }) };
      const fetching = repositories.fetch(inPlace.place, job, id, tracker);
      warnings.push(
        ...(await fetching.catch((error: unknown) => backups.rethrowDamage(inPlace.place, error))),
      );
    }
    return warnings;
  }

  #authorise(plan: Plan) {
    return this.#deps.plans.authorise(plan, plan.parts);
  }

  async #run(plan: Plan, request: RestoreRequest, context: OperationContext): Promise<Warnings> {
    const {
      copier,
      definitions,
      applications,
      activations,
      staleCopies,
      transfers,
      updates,
      plans,
      store,
    } = this.#deps;
    const { ref, nodeId, definition, manifest } = plan;
    const createdAt = () => this.#deps.backups.subjects.ownerOf(ref)?.createdAt;
    const original = createdAt();
    context.begin('fetching the images');
    if (definition)
      await untilPrepared(definition.requireImages, () => context.signal.throwIfAborted());
    using temporary = await copier.temporary(nodeId);
    const located = this.#activationOf(plan, temporary.id);
    // The fetch can take hours, so do not leave this check to `lockPaths` alone.
    applications.assertSoleWriter(this.#authorise(plan), replacedPathsOf(located));
    await activations.run(located, 'locate', context.signal);
    const warnings: string[] = [];
    const inPlace = await this.#fetch(plan, temporary.id, context, warnings).catch(
      plans.onDamage(plan),
    );
    await activations.run(located, 'check', context.signal);
    // Another backup could prune the snapshot that a restore in place has yet to read.
    if (
      definition &&
      !inPlace &&
      !request.skip_backup &&
      (await definitions.changedImages(manifest, definition)).length > 0
    )
      warnings.push(...(await updates.snapshotBefore('restore', ref, context)));
    const undo = inPlace
      ? undefined
      : await this.#undoOf(plan, temporary.id).catch((error: unknown) => {
          warnings.push(`--undo is not available: ${errorText(error)}`);
          return undefined;
        });
    const activation = this.#activationOf(plan, temporary.id);
    const affected = this.#authorise(plan);
    using _ = applications.lockPaths(affected, replacedPathsOf(activation));
    return await applications.whileStopped(
      affected,
      `the restore of ${ref.name}`,
      context,
      async () => {
        const earlier = transfers.setAsideWarnings(affected.volumes);
        for (const { name } of activation.volumes) await staleCopies.clear({ name, nodeId });
        context.begin('setting the earlier data aside');
        await activations.run(activation, 'prepare', context.signal);
        const commit = commitBy(plan.caller.principal.actor).with(() => {
          if (original !== undefined && createdAt() !== original)
            throw new MusterError('CONFLICT', `${ref.name} was removed during its restore`);
          return [
            ...this.#stepsOf(plan, activation),
            this.#deps.restoreRecords.pending.put(activation.id, { inPlace, undo }),
            context.stepToCommit({ activationId: activation.id }),
          ];
        });
        await (definition ? definition.apply(commit) : commit.commit(store, []));
        const setAside = transfers
          .setAsideWarnings(affected.volumes)
          .filter((it) => !earlier.includes(it));
        return [...warnings, ...setAside, ...(await activations.apply(activation, context))];
      },
    );
  }

  /** Fetches the parts that have room, and verifies the others. Returns what remains to be fetched. */
  async #fetch(
    { backup, manifest, parts, nodeId }: Plan,
    id: string,
    context: OperationContext,
    warnings: string[],
  ) {
    const { repositories } = this.#deps;
    if (backup === undefined) return undefined;
    const place = { ...backup.place, nodeId };
    const snapshot = backup.set.data;
    const deferred = parts.filter(({ isInPlace }) => isInPlace);
    for (const fetch of fetchesOf(
      snapshot,
      manifest,
      parts.filter(({ isInPlace }) => !isInPlace),
    ))
      warnings.push(...(await repositories.fetch(place, fetch, id, context)));
    if (deferred.length === 0) return undefined;
    // The data is verified where the repository is, so also prove that this node can fetch from it.
    await repositories.fetch(
      place,
      { snapshot, parts: [], filter: 'exclude', patterns: ['*'], bytes: 0 },
      id,
      context,
    );
    for (const { saved, subpaths, removed = [] } of deferred) {
      context.begin(`verifying ${saved.source} in the snapshot`);
      for (const path of subpaths.filter((it) => !removed.includes(it)))
        await repositories.verify(place, snapshot, below(saved.name, path), context.signal);
    }
    return { place, fetches: fetchesOf(snapshot, manifest, deferred) };
  }

  /** Describes the present state, as a backup whose parts are the volumes that will be set aside. */
  async #undoOf(plan: Plan, id: string): Promise<UndoRecord | undefined> {
    const {
      backups: { subjects },
      plans,
      secrets,
      clock,
    } = this.#deps;
    const { ref, nodeId, definition, deployer } = plan;
    if ((plans.nodeOf(ref) ?? nodeId) !== nodeId) return undefined;
    const owner = { ...ownedBy(deployer.principal), createdAt: clock.wallNow() };
    const isRedeployed = definition !== null && subjects.ownerOf(ref) !== undefined;
    const { manifest } = await subjects.manifestOf(ref, nodeId, owner, isRedeployed);
    const replaced = plan.parts.flatMap((part) => {
      const { saved, target, subpaths } = part;
      const mounts = isRedeployed
        ? subjects.mountsOf(ref, sourceOf(target), saved.is_file)
        : saved.mounts;
      if (plans.isUnknown(plan, target) || (isRedeployed && mounts.length === 0)) return [];
      return {
        saved: { ...saved, mounts, excluded: keptIn(part) },
        subpaths,
        aside: asideOf(target, id),
      };
    });
    const text = JSON.stringify({ ...manifest, parts: replaced.map(({ saved }) => saved) });
    return {
      ...owner,
      kind: ref.kind,
      nodeId,
      manifest: secrets.box.seal(undoLabel(ref.name), text),
      parts: replaced.map(({ saved: { name }, subpaths, aside }) => ({ name, subpaths, aside })),
    };
  }

  #activationOf(plan: Plan, id: string): Activation {
    const { plans, applications, clock } = this.#deps;
    const { ref, nodeId, definition, parts } = plan;
    const present = this.#authorise(plan).services;
    const services = [...present, ...(definition?.specs ?? [])];
    const specs = definition?.specs ?? present.map(locatedSpec);
    const scopeOf = (part: RestoredPart) => {
      const { target, subpaths, facts, from, isInPlace = false } = part;
      const isNewVolume = 'volume' in target && facts.is_empty;
      return {
        part: target.part,
        aside: asideOf(target, id),
        // No loss was confirmed for a target that was empty.
        ...(isInPlace && { in_place: facts.is_empty ? ('wait' as const) : ('delete' as const) }),
        ...(from && { from }),
        ...(!isNewVolume && { kept: keptIn(part) }),
        ...(!isNewVolume && !subpaths.includes('') && { subpaths }),
      };
    };
    return {
      id,
      name: ref.name,
      nodeId,
      isRestore: true,
      services: [...new Set(services.flatMap(({ name }) => name ?? []))],
      accounts: plans.accountsOf(plan, parts),
      volumes: parts.flatMap((it) =>
        'volume' in it.target ? { ...scopeOf(it), name: it.target.volume } : [],
      ),
      targets: parts.flatMap((part) => {
        const { target } = part;
        if ('volume' in target) return [];
        return {
          ...scopeOf(part),
          ...plans.rightsOf(plan, target),
          is_file: target.isFile,
          ...(part.isInPlace && plan.backup && { snapshot: plan.backup.set.data }),
          ...(part.isDirect && { is_direct: true }),
          keeps_owners: applications.hasContainerOwners(specs, {
            nodeId,
            source: sourceOf(target),
          }),
        };
      }),
      asides: parts.map(({ target }) => ({
        ...(plans.isUnknown(plan, target) ? ownedByCluster : plans.ownerOf(plan, target)),
        name: asideOf(target, id),
        nodeId,
        createdAt: clock.wallNow(),
        setAsideFrom: sourceOf(target),
      })),
    };
  }

  /** The changes that are stored with the deployment. */
  #stepsOf(plan: Plan, activation: Activation): readonly Step[] {
    const { volumes, services, applications, plans, clock } = this.#deps;
    const { ref, nodeId, definition } = plan;
    const targets = plan.parts.map(({ target }) => target);
    const affected = this.#authorise(plan);
    if (applications.tasksOf(affected).length > 0)
      throw new MusterError('CONFLICT', `${ref.name} was changed during its restore; try again`);
    const replacedAt = clock.wallNow();
    const sources = targets.map(sourceOf);
    const restored = targets.flatMap((it) => {
      if (!('volume' in it)) return [];
      const created = {
        ...plans.ownerOf(plan, it),
        name: it.volume,
        createdAt: replacedAt,
        ...(definition?.project && { project: definition.project }),
      };
      return volumes.stepsToPlace(
        { ...(volumes.find(it.volume) ?? created), nodeId, isUnused: false, replacedAt },
        false,
      );
    });
    // Data that the backup lacks starts empty if the project has to leave the node that has it.
    const leftId = plans.nodeOf(ref);
    const left = affected.volumes
      .flatMap((name) => volumes.find(name) ?? [])
      .filter(
        (it) =>
          !sources.includes(it.name) &&
          it.nodeId !== nodeId &&
          (it.nodeId === leftId || !applications.isMember(it.nodeId)),
      );
    const unit = applicationOf(ref, services.all);
    const followers =
      definition === null && leftId !== nodeId && partsOf(unit).length === 1 ? unit.services : [];
    const movedPaths = sources.flatMap((name) => volumes.find(name)?.movedPath ?? []);
    return [
      ...restored,
      ...[...new Set([...left, ...this.#orphansOf(plan)])].flatMap((it) =>
        volumes.stepsToRetire(it, nodeId, false),
      ),
      ...services.stepsToMove(followers, { nodeId, movedPaths }),
      ...applications.replicationsOf(affected).map((record) =>
        volumes.replications.put(record.id, {
          ...record,
          restored: [...new Set([...(record.restored ?? []), ...sources])],
        }),
      ),
      ...applications
        .activationsOf(affected)
        .flatMap((it) => this.#stepsToSupersede(it, activation)),
      volumes.activations.put(activation.id, activation),
    ];
  }

  /** The unused volumes of moved paths, which a later deployment would take for the newest data. */
  #orphansOf({ caller, nodeId, parts }: Plan) {
    const { volumes, access, queue } = this.#deps;
    return volumes.all.filter(
      (it) =>
        it.movedPath?.homeId === nodeId &&
        parts.some(({ target }) => sourceOf(target) === it.movedPath?.source) &&
        access.may(caller, 'volume.manage', it) &&
        !specUsers({ ...this.#deps, tasks: queue.dispatcher }, 'volumes', it.name).some(() => true),
    );
  }

  /** Replaces an activation that cannot finish. */
  #stepsToSupersede(stuck: Activation, next: Activation): readonly Step[] {
    const { activations } = this.#deps;
    if (
      !activations.hasFailed(stuck) ||
      stuck.volumes.length + stuck.targets.length > next.volumes.length + next.targets.length
    )
      throw new MusterError(
        'CONFLICT',
        `a move or a restore is still writing the data of ${stuck.name}`,
      );
    return activations.stepsToAbandon(stuck);
  }
}
