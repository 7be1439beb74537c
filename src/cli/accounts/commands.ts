/** Command definitions for access control and auditing. */

import { accountLimits } from '../../cluster/accounts/limits.ts';
import { accountWeights, apiRoles, scopes, workOfRemovedUser } from '../../domain/roles.ts';
import { taskLimits } from '../../domain/tasks/limits.ts';
import { parseSize } from '../../lib/size.ts';
import {
  choiceOption,
  group,
  leaf,
  type MusterCommand,
  parseNumber,
  type Run,
} from '../command.ts';
import { defineUserInvitations } from '../nodes/invitation-commands.ts';

const rateLimit = {
  word: 'all',
  parse: (text: string) => parseNumber(text, { min: 1, max: accountLimits.requestsPerMinuteMax }),
} as const;

/** Defines `keys`, `audit`, `users` and `sessions`. */
export function define(program: MusterCommand, run: Run): void {
  const keys = group(program, 'keys', 'manage API keys');
  const actions = () => import('./actions.ts');

  leaf(keys, 'create', 'create an API key, which is shown only once', [
    ['muster keys create --name ci --role submitter', 'a key that can run tasks'],
    [
      'muster keys create --name grafana --role viewer --scope metrics',
      'limit the key to one scope',
    ],
    ['muster keys create --name trial --role viewer --expires 90d', 'expire after 90 days'],
    ['export MUSTER_API_KEY=$(muster keys create --name me --role admin -q)', 'print only the key'],
  ])
    .requiredOption('--name <name>', 'name of the key')
    .addOption(choiceOption('--role <role>', 'role of the key', apiRoles).makeOptionMandatory())
    .choices('--scope <scope>', 'restrict the key to this API scope (default: all)', [...scopes])
    .duration('--expires <duration>', 'time until the key expires (default: never)')
    .valueOrWord(
      '--rate-limit <n>',
      'maximum requests per minute, or "all" for no limit (the default)',
      rateLimit,
    )
    .remoteAction(run(async () => (await actions()).createKey));

  leaf(keys, 'limit <key>', "set an API key's request rate limit", [
    ['muster keys limit ci --rate-limit 600', 'at most 600 requests per minute'],
    ['muster keys limit ci --rate-limit all', 'remove the limit'],
  ])
    .valueOrWord(
      '--rate-limit <n>',
      'maximum requests per minute, or "all" for no limit',
      rateLimit,
    )
    .remoteAction(run(async () => (await actions()).limitKey));

  leaf(keys, 'list', 'list API keys and logins', [
    ['muster keys list', 'secret values are not shown'],
  ]).remoteAction(run(async () => (await actions()).listKeys));

  leaf(keys, 'remove <key>', 'revoke an API key or a login', [
    ['muster keys remove ci', 'by name or ID'],
  ])
    .option('-y, --yes', 'do not prompt if other keys are revoked too')
    .remoteAction(run(async () => (await actions()).removeKey));

  leaf(program, 'audit', 'show the audit log, newest first', [
    ['muster audit', 'the last 50 changes'],
    ['muster audit --limit 1000 --format csv', 'export for a spreadsheet'],
  ])
    .number('-n, --limit <n>', 'maximum number of entries (default: 50)', { min: 1, max: 1e6 })
    .remoteAction(run(async () => (await actions()).showAudit));

  defineAccounts(program, run);
}

/** Defines `users` and `sessions`. */
function defineAccounts(program: MusterCommand, run: Run): void {
  const actions = () => import('./actions.ts');
  const users = group(program, 'users', 'manage user accounts');

  defineUserInvitations(users, run);

  leaf(users, 'create <name>', 'create a user, prompting for the password', [
    ['muster users create alice --role admin', 'prompt for the password twice'],
    ['muster users create bob --role viewer < FILE', 'read the password from the first line'],
  ])
    .addOption(choiceOption('--role <role>', 'role of the user', apiRoles).default('submitter'))
    .action(run(async () => (await actions()).createUser));

  leaf(users, 'list', 'list users', [['muster users list', 'with their roles']]).remoteAction(
    run(async () => (await actions()).listUsers),
  );

  leaf(users, 'passwd [name]', "change a user's password and end their sessions", [
    ['muster users passwd alice', 'changing your own password requires the current one'],
  ]).action(run(async () => (await actions()).setPassword));

  leaf(users, 'link <name> [account]', 'let a user sign in with the password of a Unix account', [
    ['muster users link bob', 'the account bob on the controller, which needs pam.enabled'],
    ['muster users link bob robert', 'an account with another name'],
  ]).action(run(async () => (await actions()).linkUser));

  leaf(users, 'unlink <name>', "stop accepting a user's Unix password, and end their sessions", [
    ['muster users unlink bob', 'a password from `users passwd` still works'],
  ]).action(run(async () => (await actions()).unlinkUser));

  leaf(users, 'role <name> <role>', "change a user's role, with immediate effect", [
    ['muster users role bob admin', 'guest, viewer, submitter or admin'],
    ['muster users role bob submitter', 'demoting an admin cancels their active tasks'],
  ]).remoteAction(run(async () => (await actions()).setRole));

  leaf(users, 'disable <name>', 'disable a user and end their sessions', [
    ['muster users disable bob', 'undo with: muster users enable bob'],
  ]).remoteAction(run(async () => (await actions()).setDisabled(true)));

  leaf(users, 'enable <name>', 'enable a disabled user', [
    ['muster users enable bob', 'the existing password and API keys work again'],
  ]).remoteAction(run(async () => (await actions()).setDisabled(false)));

  leaf(users, 'limit <name>', "set a user's fair-share weight, quotas and permissions", [
    ['muster users limit ann --weight 2', 'twice the default share when the cluster is busy'],
    ['muster users limit bob --max-running 20', 'run at most 20 tasks concurrently'],
    ['muster users limit bob --host-network', 'permit multi-node jobs'],
    [
      'muster users limit bob --max-gpus 1 --max-memory 32g',
      'quotas for all of bob’s running work',
    ],
  ])
    .number('--weight <n>', 'fair-share weight relative to other users (initially 1)', {
      ...accountWeights,
      fractions: true,
    })
    .valueOrWord('--max-running <n>', 'maximum number of running tasks, or "all" for no limit', {
      word: 'all',
      parse: (text) => parseNumber(text, { min: 1, max: taskLimits.activeTasksMax }),
    })
    .valueOrWord('--max-cpus <n>', 'quota of reserved CPUs, or "all"', {
      word: 'all',
      parse: (text) => parseNumber(text, { min: 0, max: 1e6, fractions: true }),
    })
    .valueOrWord('--max-memory <size>', 'quota of reserved memory, or "all"', {
      word: 'all',
      parse: parseSize,
    })
    .valueOrWord('--max-gpus <n>', 'quota of reserved GPUs, or "all"', {
      word: 'all',
      parse: (text) => parseNumber(text, { min: 0, max: 1e6 }),
    })
    .valueOrWord(
      '--rate-limit <n>',
      'maximum requests per minute for all keys and sessions together, or "all"',
      rateLimit,
    )
    .option(
      '--host-network',
      'permit the host network, multi-node jobs and backups to servers; the user can then reach the loopback servers and Docker containers of nodes',
    )
    .option('--no-host-network', 'withdraw that permission, and cancel the tasks that use it')
    .action(run(async () => (await actions()).limitUser));

  leaf(users, 'remove <name>', 'remove a user with their sessions and API keys', [
    ['muster users remove bob', 'prompts if the user has active work'],
    ['muster users remove bob --work stop', 'stop their work, and keep their data'],
  ])
    .choice(
      '--work <action>',
      'what to do with the active work of the user and their keys',
      workOfRemovedUser,
    )
    .option('-y, --yes', 'do not prompt if keys are revoked or work is stopped')
    .remoteAction(run(async () => (await actions()).removeUser));

  const sessions = group(program, 'sessions', 'manage console sessions');

  leaf(sessions, 'list', 'list active sessions', [
    ['muster sessions list', 'newest first'],
  ]).remoteAction(run(async () => (await actions()).listSessions));

  leaf(sessions, 'remove <session>', 'end a session', [
    ['muster sessions remove 0123456789abcdef', 'use the ID from: muster sessions list'],
  ])
    .alias('revoke')
    .remoteAction(run(async () => (await actions()).endSession));
}
