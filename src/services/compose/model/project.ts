/** The identity of a Compose project, which is recorded on its services and volumes. */

import { type Static, Type } from '../../../lib/schema.ts';
import { taskLimits } from '../../../tasks/limits.ts';

export const ComposeProject = Type.Object(
  {
    name: Type.String({ pattern: '^[a-z0-9][a-z0-9_-]*$', maxLength: 255 }),
    directory: Type.Optional(
      Type.String({
        maxLength: taskLimits.pathLengthMax,
        description: 'directory of the Compose file, if the name was derived from it',
      }),
    ),
  },
  { additionalProperties: false },
);
export type ComposeProject = Static<typeof ComposeProject>;

/**
 * Whether a deploy from `project` may change a resource that belongs to `owner`. Undefined means no
 * project. If the project's name was set explicitly, equal names are enough. If it was derived from
 * a directory, the directories must match too, because unrelated ones often have the same base
 * name.
 */
export function isSameProject(
  project: ComposeProject | undefined,
  owner: ComposeProject | undefined,
): boolean {
  if (project?.name !== owner?.name) return false;
  return project?.directory === undefined || project.directory === owner?.directory;
}

/** Returns a copy of the record that belongs to `project`, or to no project if that is undefined. */
export function inProject<Row extends { readonly project?: ComposeProject }>(
  row: Row,
  project: ComposeProject | undefined,
): Row {
  const copy: Row & { project?: ComposeProject } = { ...row, ...(project && { project }) };
  if (project === undefined) delete copy.project;
  return copy;
}
