/** Decides which tasks colleagues can read. */
import type { TaskSpec } from './spec.ts';

/** The values of the setting `users.sharing`: tasks and shares, only shares, or nothing. */
export const sharingValues = ['on', 'shares', 'off'] as const;
export type Sharing = (typeof sharingValues)[number];

/** With one of these, a task can print something that its owner's colleagues could not obtain themselves. */
const privateFields = [
  ...(['private', 'terminal', 'secrets', 'volumes', 'mounts', 'links', 'memory_inputs'] as const),
  ...(['copy_of', 'project_network', 'container', 'build'] as const),
];

export function isPrivateWork(spec: TaskSpec): boolean {
  const { lifetime, isolation, host_network: hasHostNetwork, nodes } = spec;
  return (
    lifetime === 'service' ||
    spec.checkpoint?.resume_from !== undefined ||
    isolation === 'none' ||
    isolation === 'limits' ||
    // The ranks of a multi-node job use the host network only to reach each other.
    (hasHostNetwork === true && nodes === undefined) ||
    privateFields.some((name) => Boolean(spec[name]))
  );
}
