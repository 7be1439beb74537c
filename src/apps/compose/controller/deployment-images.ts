/** Chooses the images of the services of a deployment. */

import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import type { PlacedDeployment } from './deployment-input.ts';
import { demandFor } from './deployment-placement.ts';
import { chooseImage, type ImageChoice } from './images.ts';

/** @param spec The admitted spec of a service. */
export async function chooseServiceImage(
  input: PlacedDeployment,
  spec: TaskSpec,
  isPlanOnly: boolean,
  fromRegistry: () => Promise<string | null>,
): Promise<ImageChoice> {
  const { services, links, access } = input.deps;
  const placed = input.placement.services.find(({ draft }) => draft.name === spec.name);
  if (placed === undefined || spec.image === undefined) return { image: null };
  const { name: service, pullPolicy } = placed.draft;
  const { id, name, isLent } = placed.node;
  const usesMachine =
    !isLent &&
    access.may(input.caller, 'workload.usePrivileges') &&
    demandFor(input, service, spec).role === 'admin';
  const mayPin = [input.deps.ownNodeId(), input.request.origin?.node_id].includes(id);
  const stored = services.find(service);
  const owner = stored?.owner ?? input.caller.principal.actor;
  return await chooseImage(links, {
    service,
    isPlanOnly,
    fromRegistry,
    name: spec.image,
    policy: pullPolicy ?? (input.request.pull ? 'always' : 'missing'),
    pulled: services.pulls.pendingFor(owner, service, spec.image),
    known: [stored, ...services.inProject(input.project.name)].find(
      (it) => it?.owner === owner && it.spec.image === spec.image,
    ),
    node: usesMachine ? { id, name, mayPin } : null,
  });
}

/** See `ImageChoice.renewal`. Only the services of admins keep a tag's image on their nodes. */
export async function renewTag(
  input: PlacedDeployment,
  spec: TaskSpec,
  source: NonNullable<ImageChoice['renewal']>,
): Promise<void> {
  const { links, queue } = input.deps;
  const { name: service = '', image: name = '' } = spec;
  const placed = input.placement.services.find(({ draft }) => draft.name === service);
  if (demandFor(input, service, spec).role !== 'admin') return;
  const nodes = placed?.isColocated ? [placed.node] : [...queue.dispatcher.nodes()];
  await Promise.all(
    nodes
      .filter(
        (it) => it.online && it.features.has('image') && (!it.isUntrusted || spec.allow_untrusted),
      )
      .map(({ id }) => links.request(id, 'image_tag_renew', { service, name, source })),
  );
}
