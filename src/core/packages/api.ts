/** API schemas and endpoints for the packages of tasks. */

import { packageSelectionFields } from '../../domain/tasks/packages.ts';
import { RequestedSpec, Sha256 } from '../../domain/tasks/spec.ts';
import { pick } from '../../lib/pick.ts';
import { optional, Texts, Type } from '../../lib/schema.ts';
import { defineEndpoints, endpoint, namedObject, refTo } from '../../platform/http/api/endpoint.ts';
import { packageLimits } from './limits.ts';
import { readPurposes } from './model/project/caller.ts';

const Path = Type.String({ minLength: 1, maxLength: 4096 });
const FileQuery = Type.Object({ path: Path, need: Type.Enum(['kind', 'names', ...readPurposes]) });
const Uploads = Type.Array(Type.Object({ local: Type.String(), path: Type.String() }));
const Variables = Type.Record(Type.String(), Type.String({ maxLength: 16_384 }));

const PackageSelection = namedObject(
  'PackageSelection',
  optional(pick(RequestedSpec.properties, packageSelectionFields)),
);

export const packages = defineEndpoints('tasks', {
  plan: endpoint({
    route: 'POST /packages/plan',
    summary: 'Interpret a project’s dependency files for a client library',
    description:
      'Returns either the plan, or queries about local paths. The client adds their results to `facts`, and repeats the request. Nothing is stored.',
    role: 'submitter',
    input: {
      caller: Type.Object({
        directory: Path,
        env: Variables,
        ...optional({
          is_windows: Type.Boolean(),
          python: Type.String({ pattern: '^3\\.\\d{1,2}$' }),
          prefix: Path,
        }),
      }),
      paths: Type.Array(Path, { maxItems: 32, description: 'absolute paths of dependency files' }),
      given: Type.Array(Type.String(), {
        description: 'names of the task’s variables and secrets',
      }),
      ...optional({ sync_root: Path, sends_modules: Type.Boolean() }),
      facts: Type.Array(
        Type.Object({
          ...FileQuery.properties,
          ...optional({
            kind: Type.Enum(['file', 'directory']),
            names: Texts,
            content_base64: Type.String(),
          }),
        }),
        { maxItems: packageLimits.fileQueriesMax },
      ),
    },
    output: Type.Object({
      queries: Type.Array(Type.Object({ ...FileQuery.properties, path: Type.String() })),
      plan: Type.Optional(
        Type.Object({
          files: Texts,
          python: Type.Optional(Type.String()),
          env: Type.Record(Type.String(), Type.String()),
          contents: Type.Array(Type.Object({ path: Type.String(), content_base64: Type.String() })),
          archives: Uploads,
          projects: Uploads,
        }),
      ),
    }),
  }),
  versions: endpoint({
    route: 'POST /packages/versions',
    summary: 'List the versions that nodes have installed for the packages of a spec',
    description: 'Only your own account’s installations are listed. No task is created.',
    role: 'submitter',
    input: { spec: refTo(PackageSelection) },
    output: Type.Array(
      Type.Object({
        platform: Type.String({ description: 'e.g. linux-64' }),
        sha256: Sha256,
        versions: Texts,
        is_current: Type.Boolean({ description: 'false if a new task would get other versions' }),
      }),
    ),
  }),
  upgrade: endpoint({
    route: 'POST /packages/upgrade',
    summary: 'Choose the versions for the packages of a spec again',
    description: 'Your later tasks with the same packages get the newest versions that they allow.',
    role: 'submitter',
    input: { spec: refTo(PackageSelection) },
    output: Type.Object({}),
    audit: ({ spec: { packages: { names = [], files = [] } = {} } }) => ({
      action: 'packages.upgrade',
      subject: [...names, ...files].join(',').slice(0, 200),
    }),
  }),
});
