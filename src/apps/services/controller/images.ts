/** Has nodes fetch the images of new versions before a change stops the replicas that are running. */

import { isDeepStrictEqual } from 'node:util';
import { chooseLevel } from '../../../core/scheduler/placement/node-policy.ts';
import type { DispatcherView } from '../../../core/scheduler/view.ts';
import type { Images } from '../../../core/tasks/controller/images.ts';
import { preparationHoldMs, stillPreparing } from '../../../domain/changes/preparing.ts';
import { registrySecretOf } from '../../../domain/tasks/registry-secret.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { localTagUse } from '../../../execution/images/model/local-tags.ts';
import type { TagRenewal } from '../../../execution/ports.ts';
import { errorText, MusterError, toMusterError } from '../../../lib/errors.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import { printable } from '../../../lib/printable.ts';
import type { Links } from '../../../platform/link/controller/links.ts';
import { imageArchiveOf } from '../model/kept-images.ts';
import { openNodesFor } from '../model/replicas.ts';
import { replicaSpec, type ServiceRecord } from '../model/service.ts';
import type { Services } from './services.ts';

export interface ServiceImagesDeps {
  readonly queue: { readonly dispatcher: DispatcherView };
  readonly services: Pick<Services, 'find' | 'inProject' | 'findProject'>;
  readonly links: Pick<Links, 'request'>;
  readonly imageRelay: Pick<Images, 'permit'>;
  readonly clock: Clock;
  openSecret(name: string): string;
}

/** A service as a change would store it. */
export interface NextVersion {
  readonly service: ServiceRecord;
  /** The node on which it will run, if the change decides that. */
  readonly nodeId?: string | undefined;
  /** Set if the change makes the nodes resolve the image's tag again. */
  readonly renewal?: TagRenewal | undefined;
  /** The values of the secrets that the same change stores, by name. */
  readonly secrets?: ReadonlyMap<string, string>;
}

/** A node normally holds each poll. This paces those of a node that does not. */
const pollPauseMs = 100;

export class ServiceImages {
  readonly #deps: ServiceImagesDeps;

  constructor(deps: ServiceImagesDeps) {
    this.#deps = deps;
  }

  /**
   * Resolves once the nodes have the images that a change needs. If nothing is running that it could stop,
   * the replicas fetch their images themselves. Rejects with `stillPreparing`, or with CONFLICT if a node
   * fails.
   */
  async require(versions: readonly NextVersion[]): Promise<void> {
    const { services } = this.#deps;
    const affected = versions.flatMap(({ service }) => [
      service,
      ...(service.project ? services.inProject(service.project.name) : []),
    ]);
    if (affected.every((service) => this.#runningOf(service).length === 0)) return;
    const needs = versions
      .filter(({ service }) => this.#willRun(service))
      .flatMap((next) => this.#nodesLacking(next).map((id) => ({ next, id })));
    if (needs.length === 0) return;
    const stored = new Map(affected.map(({ name }) => [name, services.find(name)]));
    await this.#download(needs, () => {
      // The change was derived from the earlier records, so it would undo a change made in the meantime.
      for (const [name, before] of stored)
        if (services.find(name) !== before)
          throw stillPreparing(`${name} has changed in the meantime`);
    });
  }

  /** Like `require`, for a version that is not stored, and also if its service is stopped. */
  async fetch(service: ServiceRecord): Promise<void> {
    const next = { service, renewal: service.image ? undefined : ('registry' as const) };
    await this.#download(this.#nodesLacking(next).map((id) => ({ next, id })));
  }

  async #download(
    needs: readonly { readonly next: NextVersion; readonly id: string }[],
    afterPoll = () => {},
  ): Promise<void> {
    const { clock } = this.#deps;
    const endMs = clock.now() + preparationHoldMs;
    for (;;) {
      const reports = await Promise.all(needs.map(({ next, id }) => this.poll(next, id)));
      const progress = [...new Set(reports.filter((report) => report !== null))];
      afterPoll();
      if (progress.length === 0) return;
      if (clock.now() >= endMs) throw stillPreparing(progress.join('; '));
      await new Promise<void>((resolve) => clock.after(pollPauseMs, resolve));
    }
  }

  #willRun(service: ServiceRecord): boolean {
    const isUnchanged = this.#deps.services.find(service.name)?.generation === service.generation;
    if (service.isStopped || service.replicas === 0) return false;
    return !isUnchanged || this.#runningOf(service).length > 0;
  }

  #runningOf({ id }: ServiceRecord) {
    return this.#deps.queue.dispatcher
      .tasksInGroup(id)
      .flatMap(({ record }) => (record.state === 'running' ? record : []));
  }

  /** The ids of the nodes that will probably run the version, and that do not run its image now. */
  #nodesLacking({ service, nodeId, renewal }: NextVersion): readonly string[] {
    const { services, queue } = this.#deps;
    const spec = replicaSpec(service);
    const running = this.#runningOf(service);
    if (spec.image === undefined) return [];
    const project = service.member?.isColocated && services.findProject(service.project?.name);
    const homeId = nodeId ?? (project ? project.nodeId : null);
    const eligible = homeId
      ? [homeId]
      : openNodesFor(spec, service.owner, queue.dispatcher).map(({ id }) => id);
    const staying = eligible.filter((id) => running.some((replica) => replica.nodeId === id));
    const runsImage = (id: string) =>
      running.some(
        (one) => one.nodeId === id && isDeepStrictEqual(imageOf(one.spec), imageOf(spec)),
      );
    return (staying.length > 0 ? staying : eligible.slice(0, 1)).filter((id) => {
      const node = queue.dispatcher.node(id);
      // An untrusted node gets logins and files only for an attempt that it has been assigned.
      return (
        node?.online === true && !node.isUntrusted && (renewal !== undefined || !runsImage(id))
      );
    });
  }

  /** Starts or continues a download. Resolves with its progress, or with null once the node has the image. */
  async poll({ service, renewal, secrets }: NextVersion, nodeId: string): Promise<string | null> {
    const { queue, links, imageRelay } = this.#deps;
    const { owner } = service;
    const spec = replicaSpec(service);
    const node = queue.dispatcher.node(nodeId);
    if (spec.image === undefined || node === undefined) return null;
    const { isolationLevels, network, role } = queue.dispatcher.demandFor(spec, owner);
    const tagUse = localTagUse(spec, role);
    const secret = registrySecretOf(spec);
    const request = {
      ...imageOf(spec),
      role,
      account: queue.dispatcher.accountOf(owner),
      isolation: chooseLevel(node, { isolationLevels, network }),
      prefers_local: tagUse.prefersLocal,
      permit: imageRelay.permit(nodeId, { spec, owner }),
      ...(tagUse.service && { service: tagUse.service }),
      ...(renewal && { renewal }),
      ...(secret && { login: secrets?.get(secret) ?? this.#deps.openSecret(secret) }),
    };
    try {
      const { progress } = await links.request(nodeId, 'image_prepare', request);
      return progress === null ? null : `${node.name}: ${printable(progress)}`;
    } catch (error) {
      throw new MusterError('CONFLICT', `${node.name} cannot get the image of ${service.name}`, {
        details: errorText(error),
        suggestion: `nothing was stopped; ${toMusterError(error).suggestion ?? 'check the image and its registry, and try again'}`,
      });
    }
  }
}

/** The fields that determine the content of an image. */
function imageOf(spec: TaskSpec) {
  const { image: name = '', build } = spec;
  const file = imageArchiveOf(spec);
  return {
    name,
    ...(file && { archive: { sha256: file.sha256, size_bytes: file.size_bytes } }),
    ...(build && { build }),
  };
}
