/** Detects the directory of a Compose project, without loading the Compose parser. */
import { existsSync } from 'node:fs';
import { dirname, join } from 'node:path';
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
