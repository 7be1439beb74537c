import { serviceKeys } from '../../src/services/compose/cli/keys.ts';
import { generatedFrom } from './generated-from.ts';

/** docs/reference/compose.md: which keys of a Compose file work. */
export function composePage(): string {
  return [
    generatedFrom('src/services/compose/cli/keys.ts'),
    '',
    '# Compose files',
    '',
    '```sh',
    'muster deploy -f compose.yaml              # all services that have no profile',
    'muster deploy -f compose.yaml web          # this one, with all that it needs',
    '```',
    '',
    'The file that runs with Docker Compose makes services of the cluster ([services.md](../guides/services.md)). A key that Muster does',
    'not know, or could not do as the file says, is named with its line, and nothing is deployed. `${NAME}` is a variable',
    'from here, or of the file `.env` beside it. A service finds those by name that it `depends_on`.',
    '',
    '| key of a service | what it does |',
    '|---|---|',
    ...Object.entries(serviceKeys).map(([key, { about }]) => `| \`${key}\` | ${about} |`),
    '| `x-…` | no effect |',
    '',
    'Beside `services` there may be `volumes`, without a `driver` of their own options, `secrets` with `file`, `environment` or',
    '`external`, `name` (see below), and `version`, `networks` and `x-…`, which have no effect.',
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
    '- Services that were deployed before Muster recorded projects are adopted automatically if the file is unchanged. If the file has',
    '  changed, deploy it once with `--adopt`.',
    '',
  ].join('\n');
}
