/** Detects the directory of a Compose project, without loading the Compose parser. */
import { existsSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { shellWords } from '../../lib/command-text.ts';
import { MusterError } from '../../lib/errors.ts';
import { printable } from '../../lib/printable.ts';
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

/**
 * Below a project's directory, Docker Compose would apply the verb to that project. Throws for `down`, and
 * only warns for `up`, which interrupts nothing.
 */
export async function checkEnclosingProject(cli: Cli, verb: 'up' | 'down'): Promise<void> {
  const project = cli.remoteCaller === null && !isInProject(cli) && enclosingProject();
  if (!project) return;
  const forProject = `for the project: ${shellWords(['cd', project])} && muster ${verb}`;
  if (verb === 'up')
    return await cli.note(printable(`muster: up starts the node here; ${forProject}`));
  throw new MusterError(
    'INVALID_ARGUMENT',
    `down could mean the node or the project in ${project}`,
    {
      suggestion: `run \`muster system down\` for the node, or ${forProject}`,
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
