/** Command definitions for secrets. */

import { forEachName, group, leaf, type MusterCommand, type Run } from '../command.ts';
import { defineGrants } from '../grants/commands.ts';

/** Defines `secrets`. */
export function define(program: MusterCommand, run: Run): void {
  const secrets = group(program, 'secrets', 'manage secrets');
  const actions = () => import('./actions.ts');

  leaf(secrets, 'create <name> [file]', 'create a secret; fails if the name is taken', [
    ['muster secrets create DB_PASSWORD', 'prompt for the value without echoing it'],
  ]).action(run(async () => (await actions()).createSecret));

  leaf(secrets, 'set <name>', 'create a secret or replace its value', [
    ['muster secrets set DB_PASSWORD', 'prompt for the value without echoing it'],
    ['muster secrets set TLS_KEY < key.pem', 'only a single line loses its newline'],
    ['muster deploy db --secret DB_PASSWORD -- ./db', 'pass it as an environment variable'],
  ])
    .option('-y, --yes', 'skip the confirmation for a secret that a backup uses')
    .action(run(async () => (await actions()).setSecret));

  leaf(secrets, 'list', 'list secrets, without their values', [
    ['muster secrets list', 'includes the services and backups that use them'],
  ]).remoteAction(run(async () => (await actions()).listSecrets));

  leaf(secrets, 'remove <name...>', 'remove an unused secret', [
    ['muster secrets remove DB_PASSWORD', 'this cannot be undone'],
  ]).remoteAction(run(async () => forEachName((await actions()).removeSecret)));

  defineGrants(secrets, 'secret', run);
}
