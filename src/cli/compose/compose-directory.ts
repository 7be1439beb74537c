/** Detects the directory of a Compose project, without loading the Compose parser. */
import { existsSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { shellWords } from '../../lib/command-text.ts';
import { MusterError } from '../../lib/errors.ts';
import type { Cli } from '../cli.ts';

export const composeFileNames = [
  'compose.yaml',
  'compose.yml',
  'docker-compose.yml',
  'docker-compose.yaml',
];

/** The working directory of a remote command is on the node, so it never counts. */
export function isInProject({ env, remoteCaller }: Pick<Cli, 'env' | 'remoteCaller'>): boolean {
  if (remoteCaller !== null) return false;
  return Boolean(env['COMPOSE_FILE']) || composeFileNames.some((name) => existsSync(name));
}

/** The nearest parent with a Compose file, whose project Docker Compose would select from here. */
export function enclosingProject(directory = process.cwd()): string | undefined {
  const parent = dirname(directory);
  if (parent === directory) return undefined;
  return composeFileNames.some((name) => existsSync(join(parent, name)))
    ? parent
    : enclosingProject(parent);
}

/** Throws below a project's directory, where Docker Compose's `down` would mean that project. */
export function requireUnambiguousDown(cli: Pick<Cli, 'env' | 'remoteCaller'>): void {
  const project = cli.remoteCaller === null && !isInProject(cli) && enclosingProject();
  if (project)
    throw new MusterError(
      'INVALID_ARGUMENT',
      `down could mean the node or the project in ${project}`,
      {
        suggestion: `run \`muster system down\` for the node, or for the project: ${shellWords(['cd', project])} && muster down`,
      },
    );
}

/** After a mistyped `-f`, the name of a service would otherwise refer to a workload outside the project. */
export function requireComposeFiles(variables: Cli['env']): void {
  const paths = [
    ...(variables['COMPOSE_FILE']?.split(':') ?? []),
    ...(variables['COMPOSE_ENV_FILES']?.split(',') ?? []),
  ];
  const missing = paths.find((path) => !existsSync(path));
  if (missing !== undefined)
    throw new MusterError('INVALID_ARGUMENT', `the file ${missing} does not exist`);
}
