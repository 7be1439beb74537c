/** What nodes need to know about a service to keep the files of its replicas. */
import { hash } from 'node:crypto';
import { replicaVersionOf } from '../../../core/worker/model/replica-version.ts';
import type { KnownService } from '../../../domain/tasks/replica-files.ts';
import type { Sha256 } from '../../../lib/bytes.ts';
import { mayHoldData } from '../model/data-volume.ts';
import { replicaSpec, type ServiceRecord } from '../model/service.ts';

const sha256: Sha256 = (data) => hash('sha256', data, 'buffer');

/** Describes a service for the message `known_services`. */
export function knownServiceOf(service: ServiceRecord): KnownService {
  const { id, name, isStopped, isAsleep, dataVolume } = service;
  const known = { id, name, may_hold_data: mayHoldData(service) };
  if (!known.may_hold_data || dataVolume || !(isStopped || isAsleep)) return known;
  return { ...known, stopped_version: replicaVersionOf(replicaSpec(service), sha256) };
}
