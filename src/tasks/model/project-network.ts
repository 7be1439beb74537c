/** The schema of `project_network`, the spec field that makes a task a member of a project's networks. */
import { optional, type Static, Type } from '../../lib/schema.ts';
import { taskLimits } from '../limits.ts';

const name = (description: string) =>
  Type.String({ maxLength: 253, pattern: '^[A-Za-z0-9_][A-Za-z0-9._-]*$', description });

export const ProjectNetwork = Type.Object(
  {
    project: name('name of the project'),
    names: Type.Array(name('host name'), {
      minItems: 1,
      maxItems: taskLimits.networkNamesPerTaskMax,
      description: 'host names of the task: first its service name, then its aliases',
    }),
    networks: Type.Array(name('network name'), {
      maxItems: taskLimits.networksPerTaskMax,
      description: 'the project’s networks that the task joins; empty with `share`',
    }),
    ...optional({
      internal: Type.Boolean({ description: 'true: the task has no outbound access' }),
      share: name('service of the project whose network namespace the task joins'),
    }),
  },
  {
    additionalProperties: false,
    description:
      'members of a project that have a network in common reach each other by name on every TCP and UDP port',
  },
);
export type ProjectNetwork = Static<typeof ProjectNetwork>;
