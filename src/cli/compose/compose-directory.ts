/** Detects the directory of a Compose project, without loading the Compose parser. */
import { existsSync, statSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { MusterError } from '../../lib/errors.ts';
import type { Cli } from '../cli.ts';

const stickyBit = 0o1000;

export const composeFileNames = [
  'compose.yaml',
  'compose.yml',
  'docker-compose.yml',
  'docker-compose.yaml',
];

/** The working directory of a remote command is on the node, so it never counts. */
export function isInProject({
  env,
  remoteCaller,
  isDocker,
}: Pick<Cli, 'env' | 'remoteCaller'> & { readonly isDocker?: boolean }): boolean {
  return remoteCaller === null && !isDocker && projectDirectory(env) !== undefined;
}

/** As in Docker Compose, the working directory or its nearest parent that has a Compose file. */
export function projectDirectory(env: Cli['env']): string | undefined {
  const hasFile = (directory: string) =>
    composeFileNames.some((name) => existsSync(join(directory, name)));
  if (env['COMPOSE_FILE'] || hasFile('.')) return '.';
  for (
    let directory = dirname(resolve());
    directory !== dirname(directory);
    directory = dirname(directory)
  )
    // Any user could plant a file in a directory such as /tmp.
    if (hasFile(directory) && (statSync(directory).mode & stickyBit) === 0) return directory;
  return undefined;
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
