/** Handlers for the service endpoints. */

import { randomUUID } from 'node:crypto';
import { specWithoutSecrets } from '../../../core/tasks/controller/task-views.ts';
import { checkPlan, type PlanConsent } from '../../../domain/changes/plan.ts';
import { withoutControllerFields } from '../../../domain/tasks/spec.ts';
import { compareNames } from '../../../lib/compare-names.ts';
import { isoTimeOrNull } from '../../../lib/wall-time.ts';
import type { Call } from '../../../platform/controller.ts';
import type { AuthenticatedCaller } from '../../../platform/http/api/caller.ts';
import { type Operations, pageOf } from '../../../platform/http/api/endpoint.ts';
import { settingsOtherThan } from '../../gateway/model/settings.ts';
import type { services as endpoints, ServiceView } from '../api.ts';
import { withoutRevokedVersions } from '../grants/controller.ts';
import { changesImage } from '../model/changes.ts';
import { withoutData } from '../model/data-volume.ts';
import { gatewayPortsOf } from '../model/published-ports.ts';
import { type Replica, replicasOf } from '../model/replicas.ts';
import {
  earlierVersions,
  gatewaySettingsOf,
  isFailing,
  type ServiceRecord,
  withNewVersion,
} from '../model/service.ts';
import { checkVolumeProjects } from '../projects/controller.ts';
import { debugSpec } from '../projects/model/one-off.ts';
import { ServiceImages } from './images.ts';
import type { ServiceOperationsDeps } from './operations-deps.ts';
import { leftVolumesOf, removalOf, removeService } from './removal.ts';
import { ServiceValidation, scaled } from './validation.ts';
import { ServiceViews } from './views.ts';

/** A validated change. Nothing may be awaited between its validation and `save`. */
interface Change {
  readonly service: ServiceRecord;
  save(this: void, commit: Call['commit']): Promise<ServiceView>;
}

type ChangeRequest = PlanConsent & {
  readonly allow?: readonly string[];
  readonly skip_backup?: boolean;
  readonly dry_run?: boolean;
};

/**
 * Implements the service endpoints. Handlers store the desired state, and `Services` reconciles it.
 */
export class ServiceOperations {
  readonly #deps: ServiceOperationsDeps;
  readonly validation: ServiceValidation;
  readonly views: ServiceViews;
  readonly images: ServiceImages;

  constructor(deps: ServiceOperationsDeps) {
    this.#deps = deps;
    this.validation = new ServiceValidation(deps);
    this.views = new ServiceViews(deps);
    this.images = new ServiceImages(deps);
  }

  readonly endpoints: Operations<typeof endpoints, Call> = {
    list: (page, { caller }) => {
      const byName = this.#deps.services.all.toSorted((a, b) => compareNames(a.name, b.name));
      const { items, total } = pageOf(byName, page);
      return { total, items: items.map((service) => this.views.visible(caller, service)) };
    },
    visits: async ({ service, limit = 100 }, { caller }) => {
      if (service === undefined) this.#deps.access.require(caller, 'service.readAllVisits');
      else this.validation.findAuthorised(caller, service);
      return [...(await this.#deps.gateways.accessLog(limit, service))];
    },
    show: ({ id }, { caller }) => {
      const service = this.validation.find(id);
      const seesAll = this.#deps.access.may(caller, 'service.readSpec', service);
      const shown = withoutControllerFields(service.spec);
      const spec = seesAll ? shown : specWithoutSecrets(shown);
      const versions = earlierVersions(service).map((version) => ({
        version: version.generation,
        image: version.spec.image ?? null,
        command: version.spec.command,
        ready_at: isoTimeOrNull(version.provenAt ?? null),
      }));
      const left = leftVolumesOf(this.#deps, service).map(({ name }) => name);
      const details = { spec, previous_versions: versions, left_volumes: left };
      return this.views.visible(caller, service, details);
    },
    debug: ({ id }, { caller }) => {
      const { access, services, queue } = this.#deps;
      const service = this.validation.findAuthorised(caller, id);
      access.require(caller, 'service.readSpec', service);
      const project = service.member?.isColocated && services.findProject(service.project?.name);
      const [replica] = queue.dispatcher.tasksInGroup(service.id);
      const node =
        (project ? project.nodeId : null) ?? service.dataNode?.nodeId ?? replica?.record.nodeId;
      return withoutControllerFields(
        debugSpec(service, node ?? undefined, randomUUID().slice(0, 8)),
      );
    },
    definition: ({ id }, { caller }) => {
      const service = this.validation.findAuthorised(caller, id);
      const { access } = this.#deps;
      access.require(caller, 'service.readSpec', service);
      access.requireEntrust(caller, service, `the service ${id}`, 'sign in as its owner');
      const definition = definitionOf(service);
      return { ...definition, spec: withoutControllerFields(definition.spec) };
    },
    history: ({ id, show_values: wantsValues }, { caller }) => {
      const service = this.validation.findAuthorised(caller, id);
      const entries = this.#deps.services
        .historyOf(service)
        .filter((entry) => entry.service === service.name && entry.at >= service.createdAt);
      const showsValues = this.views.showsValues(caller, [service], wantsValues);
      return this.views.history(entries, showsValues, service.project?.name);
    },
    plan: async (request, { caller }) => {
      const { service } = (await this.validation.prepare({ ...request, isPlan: true }, caller))();
      return this.views.planOf(caller, service, request);
    },
    deploy: (request, call) =>
      this.#apply('update', request, call, async () => {
        const finish = await this.validation.prepare(request, call.caller);
        return () => {
          const { service, related } = finish();
          const save: Change['save'] = async (commit) => {
            this.retry(call.caller, [service]);
            await this.#deps.services.save(service, commit, related);
            return this.views.view(service);
          };
          return { service, save };
        };
      }),
    planUpdate: async (request, { caller }) => {
      const service = (await this.validation.prepareUpdate({ ...request, isPlan: true }, caller))();
      return this.views.planOf(caller, service, request);
    },
    update: (request, call) =>
      this.#apply('update', request, call, async () =>
        this.#changeOf(call, await this.validation.prepareUpdate(request, call.caller)),
      ),
    scale: async ({ id, replicas, each_node: isEach, ...consent }, call) => {
      const service = this.#findForOperation(call.caller, id, consent.stateless !== undefined);
      const next = this.validation.withStorageChecked(scaled(service, replicas, isEach), consent);
      return await this.#save(next, call);
    },
    restart: async ({ id, without_data: isWithoutData = false }, call) => {
      const service = this.#findForOperation(call.caller, id, isWithoutData);
      const next = isWithoutData
        ? withoutData(service)
        : withNewVersion(service, service.spec, service.image ?? null);
      return await this.#save(next, call);
    },
    // The image is admitted and looked up as for a deployment, which is then not stored.
    pull: async ({ image, service: id }, { caller, commit }) => {
      const draft = { name: `pull-${randomUUID().slice(0, 8)}`, spec: { image, command: [] } };
      const service =
        id === undefined
          ? (await this.validation.prepare(draft, caller))().service
          : (await this.validation.prepareUpdate({ id, change: { image }, pull: true }, caller))();
      await this.images.fetch(service);
      await this.#deps.services.savePull(service, commit);
      return { image: service.image ?? null };
    },
    planRollback: async (request, { caller }) =>
      this.views.planOf(
        caller,
        (await this.validation.prepareRollback({ ...request, isPlan: true }, caller))(),
        request,
      ),
    rollback: (request, call) =>
      this.#apply('rollback', request, call, async () =>
        this.#changeOf(call, await this.validation.prepareRollback(request, call.caller)),
      ),
    stop: async ({ id }, { caller, commit }) =>
      await this.#save(
        { ...this.validation.findOperable(caller, id), isStopped: true },
        { caller, commit },
      ),
    start: async ({ id }, { caller, commit }) => {
      const service = this.validation.findOperable(caller, id);
      // Start at least one replica, because the service may have been stopped by scaling it to 0.
      const replicas = Math.max(1, service.replicas);
      return await this.#save(
        { ...service, replicas, isStopped: false, exits: [] },
        { caller, commit },
      );
    },
    removal: ({ id }, { caller }) =>
      removalOf(this.#deps, this.validation.findAuthorised(caller, id)),
    remove: async ({ id, ...acceptance }, { caller, commit }) => {
      const service = this.validation.findAuthorised(caller, id);
      await removeService(this.#deps, service, acceptance, commit);
      return this.views.view({ ...service, isStopped: true, isAsleep: false });
    },
  };

  /** A grantee may operate a service, but not separate it from its data. */
  #findForOperation(
    caller: AuthenticatedCaller,
    name: string,
    affectsData: boolean,
  ): ServiceRecord {
    const { validation } = this;
    return affectsData
      ? validation.findAuthorised(caller, name)
      : validation.findOperable(caller, name);
  }

  /**
   * Tries again now what has failed, so that a command is judged only by what happens after it. Call it just
   * before the records are stored, or a gateway could get a new route while its guard still applies.
   */
  retry(caller: AuthenticatedCaller, next: readonly ServiceRecord[]): void {
    const { queue, services, gatewayStatuses, access, clock } = this.#deps;
    const started = next.filter(({ isStopped, replicas }) => !isStopped && replicas > 0);
    for (const { id, generation } of started)
      for (const replica of replicasOf(queue.dispatcher, id, { wallMs: clock.wallNow() }))
        if (replica.generation === generation && isRetriable(replica))
          queue.retryNow(replica.taskId);
    gatewayStatuses.retryPorts(
      // The record of a new version gets its direct port only in the store.
      started.flatMap((one) => gatewayPortsOf({ ...services.find(one.name), ...one })),
      // Another program's port is as sensitive as a privileged one: its clients would send their passwords.
      access.may(caller, 'service.publishPrivilegedPort'),
    );
  }

  /** Stores a change that has a plan. If a snapshot must come first, an operation plans it again. */
  async #apply(
    kind: 'update' | 'rollback',
    request: ChangeRequest,
    call: Call,
    prepare: () => Promise<() => Change>,
  ): Promise<ServiceView> {
    const { services, queue } = this.#deps;
    const withImages = async (consent: PlanConsent) => {
      const finish = await prepare();
      const check = () => {
        const change = finish();
        const plan = this.views.planOf(call.caller, change.service, request);
        checkPlan(change.service.name, plan, consent);
        return { ...change, plan };
      };
      if (!request.dry_run) await this.images.require([{ service: check().service }]);
      return check;
    };
    const { service, save, plan } = (await withImages(request))();
    const { name, spec, owner } = service;
    const warnings = {
      ...queue.placement.policyWarnings([spec], owner, request.dry_run),
      ...this.views.firewallWarnings(spec),
    };
    if (request.dry_run) return { ...this.views.view(service), ...warnings };
    const stored = services.find(name);
    const updates = this.#deps.updates();
    const updated = {
      kind: stored?.project ? 'project' : 'service',
      name: stored?.project?.name ?? name,
    } as const;
    if (
      !stored ||
      request.skip_backup ||
      !changesImage(stored, service) ||
      !updates.isBackedUp(updated)
    )
      return { ...(await save(call.commit)), ...warnings };
    const id = updates.start(kind, updated, call, async (commit) => {
      const check = await withImages({ ...request, plan_id: plan.plan_id });
      await check().save(commit);
    });
    return { ...this.views.view(stored), ...warnings, operation_id: id };
  }

  #changeOf({ caller }: Call, finish: () => ServiceRecord): () => Change {
    return () => {
      const service = finish();
      return { service, save: (commit) => this.#save(service, { caller, commit }) };
    };
  }

  /** Stores a change that leaves the service in its current Compose project. */
  async #save(
    service: ServiceRecord,
    { caller, commit }: Pick<Call, 'caller' | 'commit'>,
  ): Promise<ServiceView> {
    checkVolumeProjects(this.#deps, service, service.project);
    this.validation.checkRecord(caller, service);
    const awake = { ...withoutRevokedVersions(this.#deps.granted, service), isAsleep: false };
    this.retry(caller, [awake]);
    await this.#deps.services.save(awake, commit);
    return this.views.view(awake);
  }
}

/** A pending replica waits out a backoff, also after losses that do not count as failures. */
const isRetriable = (replica: Replica) => isFailing(replica) || replica.state === 'pending';

/** The request that deploys the service again. */
export function definitionOf(service: ServiceRecord) {
  const { name: _name, lifetime: _lifetime, ...spec } = service.spec;
  return {
    name: service.name,
    ...(service.isEach ? { each_node: true } : { replicas: service.replicas }),
    ...(service.isStopped && { stopped: true }),
    ...(service.isStateless && { stateless: true }),
    ...(service.hasPerReplicaVolumes && { per_replica_volumes: true }),
    ...settingsOtherThan(gatewaySettingsOf(service)),
    spec,
  };
}
