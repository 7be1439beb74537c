/** The properties of a node that change only when it registers. */

import { levelOfNumber } from '../../domain/runtimes/isolation.ts';
import type { DataOf } from '../../platform/link/model/messages.ts';
import type { Candidate } from './placement/candidate.ts';
import { defaultPolicy } from './placement/node-policy.ts';

/** A registration, in the form that placement reads. */
export type NodeTraits = Required<
  Pick<
    Candidate,
    | 'platform'
    | 'os'
    | 'architecture'
    | 'tags'
    | 'drivers'
    | 'features'
    | 'isolationLevels'
    | 'policy'
  >
>;

/** The traits of a node that has not registered since this controller started. */
export const unknownTraits: NodeTraits = {
  platform: '',
  os: '',
  architecture: '',
  tags: new Set(),
  drivers: new Set(),
  features: new Set(),
  isolationLevels: new Set(),
  policy: defaultPolicy,
};

/** Converts a registration. */
export function traitsOf(data: DataOf<'register'>): NodeTraits {
  const { platform, architecture } = data.device_info;
  const { id = '', name = '', version = '' } = data.machine?.os ?? {};
  return {
    platform,
    os: [platform, id, name, version].join(' '),
    architecture,
    tags: new Set(data.capabilities),
    drivers: new Set(data.drivers),
    features: new Set(data.features),
    isolationLevels: new Set(data.isolation_levels.map(levelOfNumber)),
    policy: data.policy ?? defaultPolicy,
  };
}
