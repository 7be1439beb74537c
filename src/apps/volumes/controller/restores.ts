/**
 * Restores a project, service or volume from a backup.
 *
 * A restore plans the deployment in the backup like any other, fetches the images and data while the services
 * still run, and stops them. One commit then stores the deployment and an activation, which sets the old data
 * aside.
 */

import { untilPrepared } from '../../../domain/changes/preparing.ts';
import { isInside, overlaps } from '../../../domain/nodes/shares.ts';
import { hostMountsOf } from '../../../domain/tasks/storage-spec.ts';
import { shellWords } from '../../../lib/command-text.ts';
import { MusterError } from '../../../lib/errors.ts';
import { type Ownership, ownedBy, ownedByCluster } from '../../../lib/principals.ts';
import { isoTime } from '../../../lib/wall-time.ts';
import type { AuthenticatedCaller } from '../../../platform/http/api/caller.ts';
import { commitWith, type Step } from '../../../platform/store/controller/collection.ts';
import { specUsers } from '../../services/controller/spec-references.ts';
import { locatedSpec } from '../../services/model/data-location.ts';
import type { RestoreRequest, SnapshotView } from '../api.ts';
import { type Activation, asideName, replacedPathsOf } from '../controller.ts';
import {
  type Anchor,
  type Application,
  applicationOf,
  ownDataOf,
  selectParts,
} from '../model/application.ts';
import { optionsOf } from '../model/backup.ts';
import {
  type BackupSet,
  damagedBackup,
  type Manifest,
  type Receiver,
  receiverOf,
  setsOf,
} from '../model/backup-format.ts';
import { type VolumeBackups } from './backups.ts';
import type { PlannedDefinition } from './definitions.ts';
import type { Operation, OperationContext, Warnings } from './operations.ts';
import type { BackupPlace } from './repositories.ts';
import { blamingOwner, type RestoredOwnerDeps, restoreOwner } from './restored-owners.ts';
import type { Updates } from './updates.ts';

interface Deps extends RestoredOwnerDeps {
  readonly backups: VolumeBackups;
  readonly updates: Updates;
}

interface Plan {
  readonly caller: AuthenticatedCaller;
  /** Stands for the owner of the restored work. See `restoreOwner`. */
  readonly deployer: AuthenticatedCaller;
  readonly anchor: Anchor;
  readonly nodeId: string;
  /** Null if only data is restored. */
  readonly definition: PlannedDefinition | null;
  readonly receivers: readonly Receiver[];
  /** The restore changes an image, so the present state is backed up first. */
  readonly takesSnapshot?: boolean;
}

export class Restores {
  readonly #deps: Deps;

  constructor(deps: Deps) {
    this.#deps = deps;
  }

  /** The node that has the data, unless it was removed. */
  #nodeOf(anchor: Anchor): string | undefined {
    const { applications, services } = this.#deps;
    const project = anchor.kind === 'project' ? services.findProject(anchor.name) : undefined;
    return [project?.nodeId ?? [], applications.nodesOf(ownDataOf(anchor, services.all))]
      .flat()
      .find((id) => applications.isMember(id));
  }

  /** The repository that a request names, or else that of the last backup. */
  #placeOf(caller: AuthenticatedCaller, request: RestoreRequest): BackupPlace {
    const {
      applications,
      backups,
      repositories,
      services,
      volumes,
      nodeDirectory,
      access,
      accountOf,
    } = this.#deps;
    const { id: name, from, password_secret, s3_region, s3_key_id_secret, s3_key_secret } = request;
    const saved =
      from === undefined
        ? backups.latest(caller, name)
        : backups.all.find((it) => it.name === name);
    const anchor = saved ?? applications.find(name);
    const homeId = anchor && this.#nodeOf(anchor);
    const nodeId =
      homeId && nodeDirectory.live(homeId)?.online ? homeId : repositories.anyWorker(from);
    const known =
      saved ??
      (anchor &&
        {
          project: services.findProject(name),
          service: services.find(name),
          volume: volumes.find(name),
        }[anchor.kind]);
    // The backups of a project or service contain its specs and secrets.
    if (known)
      access.require(
        caller,
        anchor?.kind === 'volume' ? 'backup.manage' : 'service.readSpec',
        known,
      );
    const same = (from === undefined ? saved : backups.find(name, from))?.repository;
    const hasOptions =
      (password_secret ?? s3_region ?? s3_key_id_secret ?? s3_key_secret) !== undefined;
    if (saved && same && !hasOptions && access.may(caller, 'backup.manage', saved))
      return { name, nodeId, repository: { ...same, account: accountOf(caller.principal.actor) } };
    if (from === undefined)
      throw new MusterError('INVALID_ARGUMENT', 'the options of a repository require --from');
    const owner = known?.owner ?? caller.principal.actor;
    const options = { ...(same && optionsOf(same)), ...request };
    return {
      name,
      nodeId,
      repository: repositories.resolve(caller, from, options, { name, owner, nodeId }),
    };
  }

  /** Oldest first. */
  async snapshots(
    caller: AuthenticatedCaller,
    request: RestoreRequest,
  ): Promise<readonly SnapshotView[]> {
    const sets = setsOf(await this.#deps.repositories.list(this.#placeOf(caller, request)));
    return sets.map(({ id, atMs, before }) => ({
      id,
      created_at: isoTime(atMs),
      ...(before && { before }),
    }));
  }

  /** Rejects, without stopping any service, if the backup or its deployment is not acceptable. */
  async restore(caller: AuthenticatedCaller, request: RestoreRequest): Promise<Operation> {
    const { repositories, definitions, operations, secrets } = this.#deps;
    const { id: name, into, snapshot: wanted = 'latest' } = request;
    if (request.part !== undefined && into === undefined)
      throw new MusterError('INVALID_ARGUMENT', '--part requires --into');
    const place = this.#placeOf(caller, request);
    const sets = setsOf(await repositories.list(place));
    // Otherwise a second restore would bring back what the first one has replaced.
    const set = sets.findLast(({ id, before }) =>
      wanted === 'latest' ? before !== 'repair' : id.startsWith(wanted),
    );
    if (set === undefined)
      throw new MusterError(
        'NOT_FOUND',
        `${repositories.describe(place.repository)} has no such snapshot of ${name}`,
        {
          suggestion: `name another repository with --from, or see: muster volumes snapshots ${name}`,
        },
      );
    const manifest = await repositories.loadManifest(caller, place, set);
    const original: Anchor = { kind: manifest.kind, name };
    const anchor: Anchor = into === undefined ? original : { kind: 'volume', name: into };
    const nodeId = this.#destinationOf(
      request,
      this.#nodeOf(anchor) ?? this.#nodeOf(original),
      manifest,
    );
    this.#authorise({ caller, deployer: caller, anchor, nodeId, definition: null, receivers: [] });
    const terms = {
      name,
      nodeId,
      isNodeChosen: request.node !== undefined,
      nodeDirectory: request.node_directory,
      allow: request.allow ?? [],
      confirmsLosses: request.confirm_losses ?? false,
    };
    const password = place.repository.password.name;
    const { deployer, notes } = await restoreOwner(this.#deps, {
      caller,
      anchor,
      manifest,
      terms,
      password,
    });
    // A submitter may use only the files whose content they have supplied.
    if (deployer !== caller && manifest.blobs.length > 0)
      await repositories.loadManifest(deployer, place, set);
    const definition =
      anchor.kind === 'volume' || manifest.definition === null
        ? null
        : await definitions.plan(deployer, manifest, terms).catch(blamingOwner(deployer));
    const { receivers, skipped } =
      anchor.kind === 'volume'
        ? volumeReceiver(manifest, request)
        : this.#receiversOf(manifest, anchor, nodeId, definition);
    const plan = { caller, deployer, anchor, nodeId, definition, receivers };
    const subject = {
      name: anchor.name,
      by: ownedBy(caller.principal),
      covers: this.#authorise(plan),
    };
    return operations.start({ kind: 'restore', ...subject }, async (context) => {
      const takesSnapshot =
        definition !== null &&
        !request.skip_backup &&
        (await definitions.changesImages(manifest, definition));
      const warnings = await this.#run(
        { ...plan, takesSnapshot },
        { ...place, nodeId },
        set,
        context,
      );
      // Comparing any other secret would let a forged backup test guesses of its value.
      const differing = manifest.secrets.filter(
        (it) =>
          definition?.specs.some((spec) => spec.secrets?.[it.name]) &&
          !secrets.holds(it.name, it.value),
      );
      return [
        ...notes,
        ...skipped,
        ...(wanted === 'latest' && set !== sets.at(-1)
          ? [`the newer snapshot ${sets.at(-1)?.id} was not used, because it precedes a repair`]
          : []),
        ...warnings,
        ...differing.map(
          (it) => `the secret ${it.name} keeps its value, which differs from that in the backup`,
        ),
      ];
    });
  }

  #destinationOf(
    { id, node }: RestoreRequest,
    currentId: string | undefined,
    manifest: Manifest,
  ): string {
    const { transfers, nodeDirectory, repositories } = this.#deps;
    const current = nodeDirectory.live(currentId ?? '');
    if (node === undefined && current && !current.online)
      throw new MusterError('UNAVAILABLE', `${id} is on ${current.name}, which is not online`, {
        suggestion: `start that node, or switch it off and repeat the command with: --on ${nodeDirectory.find(repositories.anyWorker()).name}`,
      });
    const namesake = nodeDirectory
      .list()
      .find(({ name, state, isLent }) => name === manifest.node && state === 'online' && !isLent);
    return transfers.destination(node ?? currentId ?? namesake?.id, currentId);
  }

  #receiversOf(
    manifest: Manifest,
    anchor: Anchor,
    nodeId: string,
    definition: PlannedDefinition | null,
  ) {
    const { services, applications } = this.#deps;
    const present = ownDataOf(anchor, services.all);
    if (definition === null) {
      if (this.#nodeOf(anchor) !== nodeId)
        throw new MusterError(
          'CONFLICT',
          `the backup has only the data of ${anchor.name}, and not its project`,
          { suggestion: 'deploy the project on that node first' },
        );
      for (const { refusal } of applications.mountsOf(present, nodeId)) if (refusal) throw refusal;
    }
    const specs = definition?.specs ?? present.services.map(locatedSpec);
    const written = specs.flatMap(hostMountsOf).filter(({ writable }) => writable);
    const receivers: Receiver[] = [];
    const skipped: string[] = [];
    for (const part of manifest.parts) {
      const receiver = receiverOf(part, specs);
      if (receiver === undefined)
        throw new MusterError(
          'CONFLICT',
          `the services in the backup would not mount its part ${part.name} on this node`,
          {
            suggestion: `as an admin, pass --node-directory; or recover the files with --part ${part.name} --into VOLUME`,
          },
        );
      const source = sourceOf(receiver);
      if (receivers.some((it) => it.part === part.name || overlaps(sourceOf(it), source)))
        throw damagedBackup();
      if (
        'volume' in receiver ||
        written.some((it) => it.source === source) ||
        definition?.mayWrite(source)
      ) {
        receivers.push(receiver);
        continue;
      }
      const flag = shellWords(['--allow', `write:${source}`]);
      if (written.some((it) => isInside(it.source, source)))
        throw new MusterError(
          'PERMISSION_DENIED',
          `the read-only path ${source} contains data of ${anchor.name}`,
          { suggestion: `repeat the command with: ${flag}` },
        );
      skipped.push(
        `the read-only path ${source} was left as it is; to restore it too, pass ${flag}`,
      );
    }
    return { receivers, skipped };
  }

  /** Returns the present services and data that the restore affects. Throws unless the caller may do so. */
  #authorise({ caller, deployer, anchor, nodeId, receivers }: Plan): Application {
    const { applications, services, admission, granted } = this.#deps;
    for (const receiver of receivers) {
      const refusal = 'mount' in receiver && granted.misnamedShare(receiver.mount, nodeId);
      if (refusal) throw refusal;
    }
    const own = ownDataOf(anchor, services.all);
    const written = receivers.flatMap((it) => ('volume' in it ? it.volume : []));
    for (const name of written)
      admission.check(
        ['access'],
        { command: [], volumes: [{ name, target: '/data' }] },
        { caller: deployer },
      );
    const isMoved = applications.nodesOf(own).some((id) => id !== nodeId);
    const affected = applications.withUsers({
      ...own,
      volumes: [...new Set([...written, ...(isMoved ? own.volumes : [])])],
    });
    applications.authorise(caller, affected);
    const other = affected.services.find((it) => !own.services.includes(it));
    if (isMoved && other && anchor.kind !== 'volume')
      throw new MusterError(
        'CONFLICT',
        `${other.name} also uses a volume of ${anchor.name}, and would stay behind`,
        {
          suggestion: 'omit --on, or first remove that service',
        },
      );
    const replication = applications
      .replicationsOf(affected)
      .find(({ fromId }) => fromId !== nodeId);
    if (replication === undefined) return affected;
    throw new MusterError('CONFLICT', `${anchor.name} is replicated from another node`, {
      suggestion: `omit --on; if that node is lost, first run: muster volumes promote ${replication.anchor.name}`,
    });
  }

  async #run(
    plan: Plan,
    place: BackupPlace,
    set: BackupSet,
    context: OperationContext,
  ): Promise<Warnings> {
    const { copier, repositories, applications, activations, staleCopies, transfers, store } =
      this.#deps;
    const { anchor, nodeId, definition } = plan;
    context.begin('fetching the images');
    if (definition)
      await untilPrepared(definition.requireImages, () => context.signal.throwIfAborted());
    using temporary = await copier.temporary(nodeId);
    const warnings = [...(await repositories.loadData(place, set, temporary.id, context))];
    const activation = this.#activationOf(plan, temporary.id);
    await activations.run(activation, 'check', context.signal);
    if (plan.takesSnapshot)
      warnings.push(...(await this.#deps.updates.snapshotBefore('restore', anchor, context)));
    const affected = this.#authorise(plan);
    using _ = applications.lockPaths(affected, replacedPathsOf(activation));
    return await applications.whileStopped(
      affected,
      `the restore of ${anchor.name}`,
      context,
      async () => {
        const earlier = transfers.setAsideWarnings(affected.volumes);
        for (const { name } of activation.volumes) await staleCopies.clear({ name, nodeId });
        context.begin('setting the earlier data aside');
        await activations.run(activation, 'prepare', context.signal);
        const commit = commitWith().with(() => [
          ...this.#stepsOf(plan, activation),
          context.stepToCommit({ activationId: activation.id }),
        ]);
        await (definition ? definition.apply(commit) : commit.commit(store, []));
        const setAside = transfers
          .setAsideWarnings(affected.volumes)
          .filter((it) => !earlier.includes(it));
        return [...warnings, ...setAside, ...(await activations.apply(activation, context))];
      },
    );
  }

  /** The owner of the data that a receiver has, or will have. */
  #ownerOf({ deployer }: Plan, receiver: Receiver): Ownership {
    const { volumes, services, queue } = this.#deps;
    const source = sourceOf(receiver);
    // A service that names a volume has reserved it for its owner.
    const [user] = specUsers({ ...this.#deps, tasks: queue.dispatcher }, 'volumes', source);
    const { owner, ownerId } =
      volumes.find(source) ??
      services.find(receiver.service) ??
      user ??
      ownedBy(deployer.principal);
    return { owner, ownerId };
  }

  #activationOf(plan: Plan, id: string): Activation {
    const { volumes, applications, granted, accountOf, clock } = this.#deps;
    const { anchor, nodeId, definition, receivers } = plan;
    const asideOf = (it: Receiver) => asideName('volume' in it ? it.volume : it.part, id);
    const present = this.#authorise(plan).services;
    const services = [...present, ...(definition?.specs ?? [])];
    const specs = definition?.specs ?? present.map(locatedSpec);
    return {
      id,
      name: anchor.name,
      nodeId,
      services: [...new Set(services.flatMap(({ name }) => name ?? []))],
      accounts: receivers.flatMap((it) =>
        'mount' in it ? accountOf(this.#ownerOf(plan, it).owner) : [],
      ),
      volumes: receivers.flatMap((it) =>
        'volume' in it ? { part: it.part, name: it.volume, aside: asideOf(it) } : [],
      ),
      targets: receivers.flatMap((it) => {
        if ('volume' in it) return [];
        const { source, project } = it.mount;
        const work = { ...this.#ownerOf(plan, it), createdAt: clock.wallNow() };
        return {
          part: it.part,
          source,
          aside: asideOf(it),
          is_file: it.isFile,
          user: granted.shareUserOf(work, { command: [] }, it.mount, nodeId),
          keeps_owners: applications.hasContainerOwners(specs, { nodeId, source }),
          ...(project && { project }),
        };
      }),
      asides: receivers.map((it) => {
        // Files without a record may be those of any user.
        const isUnknown = 'volume' in it && volumes.find(it.volume)?.nodeId !== nodeId;
        return {
          ...(isUnknown ? ownedByCluster : this.#ownerOf(plan, it)),
          name: asideOf(it),
          nodeId,
          createdAt: clock.wallNow(),
          setAsideFrom: sourceOf(it),
        };
      }),
    };
  }

  /** The changes that are stored with the deployment. */
  #stepsOf(plan: Plan, activation: Activation): readonly Step[] {
    const { volumes, services, applications, clock } = this.#deps;
    const { anchor, nodeId, definition, receivers } = plan;
    const affected = this.#authorise(plan);
    if (applications.replicasOf(affected).length > 0)
      throw new MusterError('CONFLICT', `${anchor.name} was changed during its restore; try again`);
    const replacedAt = clock.wallNow();
    const sources = receivers.map(sourceOf);
    const restored = receivers.flatMap((it) => {
      if (!('volume' in it)) return [];
      const created = {
        ...this.#ownerOf(plan, it),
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
    const leftId = this.#nodeOf(anchor);
    const left = affected.volumes
      .flatMap((name) => volumes.find(name) ?? [])
      .filter(
        (it) =>
          !sources.includes(it.name) &&
          it.nodeId !== nodeId &&
          (it.nodeId === leftId || !applications.isMember(it.nodeId)),
      );
    const unit = applicationOf(anchor, services.all);
    const followers =
      definition === null && leftId !== nodeId && selectParts(unit, ['*']).length === 1
        ? unit.services
        : [];
    const standIns = sources.flatMap((name) => volumes.find(name)?.standIn ?? []);
    return [
      ...restored,
      ...[...new Set([...left, ...this.#orphansOf(plan)])].flatMap((it) =>
        volumes.stepsToRetire(it, nodeId, false),
      ),
      ...services.stepsToMove(followers, { nodeId, standIns }),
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

  /** The unused stand-ins of the restored paths, which a later deployment would take for the newest data. */
  #orphansOf({ caller, nodeId, receivers }: Plan) {
    const { volumes, access, queue } = this.#deps;
    return volumes.all.filter(
      (it) =>
        it.standIn?.homeId === nodeId &&
        receivers.map(sourceOf).includes(it.standIn.source) &&
        access.may(caller, 'volume.manage', it) &&
        !specUsers({ ...this.#deps, tasks: queue.dispatcher }, 'volumes', it.name).some(() => true),
    );
  }

  /** Abandons an activation that cannot finish, and keeps the files that its move has left behind. */
  #stepsToSupersede(stuck: Activation, next: Activation): readonly Step[] {
    const { volumes, activations } = this.#deps;
    if (
      !activations.hasFailed(stuck) ||
      stuck.volumes.length + stuck.targets.length > next.volumes.length + next.targets.length
    )
      throw new MusterError(
        'CONFLICT',
        `a move or a restore is still writing the data of ${stuck.name}`,
      );
    return [
      volumes.activations.delete(stuck.id),
      // The node may already have set the earlier files aside, and will never report that.
      ...stuck.asides.flatMap((volume) => volumes.stepsToPlace(volume, false)),
      ...volumes.staleCopies.flatMap(({ name, nodeId, moved }) =>
        moved?.toId === stuck.nodeId
          ? volumes.stepsToSetAside({ name, nodeId, owner: moved.owner, ownerId: moved.ownerId })
          : [],
      ),
    ];
  }
}

const sourceOf = (receiver: Receiver) =>
  'volume' in receiver ? receiver.volume : receiver.mount.source;

/** Selects the one part that becomes a volume. */
function volumeReceiver({ parts }: Manifest, { id, into = id, part: wanted }: RestoreRequest) {
  const part =
    wanted === undefined && parts.length === 1
      ? parts[0]
      : parts.find(({ name }) => name === (wanted ?? id));
  if (part === undefined)
    throw new MusterError(
      'INVALID_ARGUMENT',
      `select the part of the backup that becomes the volume ${into}`,
      {
        suggestion: `pass --part with one of: ${parts.map(({ name }) => name).join(', ')}`,
      },
    );
  const receivers: readonly Receiver[] = [{ part: part.name, service: '', volume: into }];
  return { receivers, skipped: [] };
}
