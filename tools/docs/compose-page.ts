/** Generator of the Compose file reference. */
import { serviceKeys } from '../../src/services/compose/cli/keys.ts';
import { generatedFrom } from './generated-from.ts';

/** Generates docs/reference/compose.md, which lists the supported Compose keys. */
export function composePage(): string {
  return [
    generatedFrom('src/services/compose/cli/keys.ts'),
    '',
    '# Compose files',
    '',
    '```sh',
    'muster deploy -f compose.yaml              # all services that have no profile',
    'muster deploy -f compose.yaml web          # one service and its dependencies',
    '```',
    '',
    'Muster deploys the services of a Docker Compose file as [cluster services](../guides/services.md). If the file contains an unknown',
    'or unsupported key, Muster reports its line and deploys nothing. `${NAME}` is read from your environment or from the `.env` file',
    'in the same directory. A service can reach the services in its `depends_on` by name.',
    '',
    '| Service key | Support |',
    '|---|---|',
    ...Object.entries(serviceKeys).map(
      ([key, { description }]) => `| \`${key}\` | ${description} |`,
    ),
    '| `x-…` | ignored |',
    '',
    'The supported top-level keys are `services`, `name` (see below), `volumes` (without `driver_opts`) and `secrets` (with `file`,',
    '`environment` or `external`). `version`, `networks` and `x-…` are ignored.',
    '',
    '## Projects',
    '',
    'Muster records the Compose project on each service and volume. As in Docker Compose, the project name is `COMPOSE_PROJECT_NAME`,',
    'else the top-level `name`, else the name of the directory that contains the file.',
    '',
    'Names of services, volumes and secrets are shared by the whole cluster. Muster rejects a file, and deploys none of it, if it would',
    'replace a service, use a volume or overwrite a secret that belongs to another project or to no project. A volume stays in its',
    'project after its service is removed. A deploy without a Compose file cannot take over services or volumes of a project either.',
    '',
    '- To run both projects, rename the service, volume or secret in one of the files.',
    '- A name that is derived from a directory is valid only for that directory. To deploy the project from another path, set `name`.',
    '- To take over the existing services and volumes, including their data, deploy once with `--adopt`.',
    '',
  ].join('\n');
}
