/** Removes a service together with the volumes that nodes have created for its files. */

import { assertLossWasShown, lossIdFor } from '../../../domain/changes/loss-id.ts';
import { MusterError } from '../../../lib/errors.ts';
import type { LossAcceptance, RemovalView } from '../../../platform/removals/model.ts';
import type { AuditedCommit } from '../../../platform/store/controller/collection.ts';
import type { ServiceRecord } from '../model/service.ts';
import type { ServiceOperationsDeps } from './operations-deps.ts';
import type { ServiceVolume } from './storage.ts';

type Deps = Pick<ServiceOperationsDeps, 'services' | 'volumes' | 'isOnlyUser' | 'clearDiscarded'>;

/** The volumes with files that earlier replicas have left, apart from the service's data volume. */
export function leftVolumesOf(
  { volumes }: Pick<Deps, 'volumes'>,
  { id, dataVolume }: ServiceRecord,
): readonly ServiceVolume[] {
  return volumes.all.filter((it) => it.writtenBy?.serviceId === id && it.name !== dataVolume?.name);
}

/** Data that the service no longer uses remains, and so does a volume that anything else needs. */
function effectsOf(deps: Deps, service: ServiceRecord) {
  const data = service.dataVolume && deps.volumes.find(service.dataVolume.name);
  const all = [...(data ? [data] : []), ...leftVolumesOf(deps, service)];
  const deleted = all.filter(
    (it) => (it === data || !it.writtenBy?.hasData) && deps.isOnlyUser(service, it.name),
  );
  const losses = deleted.flatMap((it) =>
    it === data
      ? `the data of ${service.name} in the volume ${it.name}; save it with \`muster volumes export ${it.name}\``
      : [],
  );
  return { deleted, losses, remaining: all.filter((it) => !deleted.includes(it)) };
}

export function removalOf(deps: Deps, service: ServiceRecord): RemovalView {
  const { losses, remaining } = effectsOf(deps, service);
  const volume = (description: string) => ({ kind: 'volume', description }) as const;
  return {
    loses: losses.map(volume),
    stops: [],
    remains: remaining.map(({ name }) =>
      volume(`the volume ${name}, which its replicas have written`),
    ),
    loss_id: lossIdFor(losses),
  };
}

/** Rejects with CONFLICT if the service holds data, and the request does not accept its loss. */
export async function removeService(
  deps: Deps,
  service: ServiceRecord,
  { accept_loss: isAccepted, loss_id: lossId }: LossAcceptance,
  commit: AuditedCommit,
): Promise<void> {
  const { deleted, losses } = effectsOf(deps, service);
  if (isAccepted) assertLossWasShown(lossId, losses);
  else if (losses.length > 0)
    throw new MusterError('CONFLICT', `${service.name} holds data, which its removal deletes`, {
      reason: { code: 'unconfirmed_loss' },
      details: losses.join('\n  '),
      suggestion: `save that data first, or run: muster services remove ${service.name} --accept-loss`,
    });
  const steps = deleted.flatMap((volume) => deps.volumes.stepsToDiscard(volume));
  await deps.services.remove(service, commit, steps);
  if (steps.length > 0) deps.clearDiscarded();
}
