import {
  choiceOption,
  group,
  leaf,
  type MusterCommand,
  parseNumber,
  type Run,
} from '../../cli/command.ts';
import { limits } from '../../lib/limits.ts';
import { accountWeights, apiRoles, scopes } from '../model/roles.ts';

/** Who may do what, and who did: `keys`, `signin-link`, `audit`, `users`, `sessions`. */
export function define(program: MusterCommand, run: Run): void {
  const keys = group(program, 'keys', 'API keys, for programs and other machines');
  const actions = () => import('./actions.ts');

  leaf(keys, 'create', 'make an API key; it is shown this once', [
    ['muster keys create --name ci --role operator', 'for a program that runs tasks'],
    ['muster keys create --name grafana --role viewer --scope metrics', 'for one part of the API'],
    ['muster keys create --name guest --role viewer --expires 90d', 'one that ends by itself'],
    ['export MUSTER_API_KEY=$(muster keys create --name me --role admin -q)', 'the key alone'],
  ])
    .requiredOption('--name <name>', 'what it is for')
    .addOption(choiceOption('--role <role>', 'what it may do', apiRoles).makeOptionMandatory())
    .choices('--scope <scope>', 'part of the API it is for (default: all)', [...scopes])
    .duration('--expires <duration>', 'when it ends (default: never)')
    .guestAction(run(async () => (await actions()).createKey));

  leaf(keys, 'list', 'list the API keys', [
    ['muster keys list', 'without the keys themselves'],
  ]).guestAction(run(async () => (await actions()).listKeys));

  leaf(keys, 'remove <key>', 'end an API key', [
    ['muster keys remove ci', 'by its name or id'],
  ]).guestAction(run(async () => (await actions()).removeKey));

  leaf(program, 'signin-link', 'make a link that signs in to the console once', [
    ['muster signin-link', 'open it in a browser'],
    ['muster signin-link --role viewer', 'for somebody who only looks'],
  ])
    .choice('--role <role>', 'what it allows (default: admin)', apiRoles)
    .guestAction(run(async () => (await actions()).createSigninLink));

  leaf(program, 'audit', 'show who changed what, the newest first', [
    ['muster audit', 'the last 50 changes'],
    ['muster audit --limit 1000 --format csv', 'more of them, for a spreadsheet'],
  ])
    .number('-n, --limit <n>', 'at most so many (default: 50)', { min: 1, max: 1e6 })
    .guestAction(run(async () => (await actions()).showAudit));

  defineAccounts(program, run);
}

/** People and where they are signed in: `users`, `sessions`. */
function defineAccounts(program: MusterCommand, run: Run): void {
  const actions = () => import('./actions.ts');
  const users = group(program, 'users', 'accounts of people, for the console');

  leaf(users, 'create <name>', 'make an account; asks for the password', [
    ['muster users create alice --role admin', 'asks for the password twice'],
    ['muster users create bob --role viewer < FILE', 'its first line is the password'],
  ])
    .addOption(choiceOption('--role <role>', 'what they may do', apiRoles).makeOptionMandatory())
    .action(run(async () => (await actions()).createUser));

  leaf(users, 'list', 'list the accounts', [['muster users list', 'with their roles']]).guestAction(
    run(async () => (await actions()).listUsers),
  );

  leaf(users, 'passwd <name>', 'set a new password; signs their browsers out', [
    ['muster users passwd alice', 'asks for it twice; for the current one too, if it is yours'],
  ]).action(run(async () => (await actions()).setPassword));

  leaf(users, 'role <name> <role>', 'change what a user may do, at once', [
    ['muster users role bob operator', 'viewer, submitter, operator or admin'],
  ]).guestAction(run(async () => (await actions()).setRole));

  leaf(users, 'disable <name>', 'keep an account, but let nobody in with it; ends its sessions', [
    ['muster users disable bob', 'until: muster users enable bob'],
  ]).guestAction(run(async () => (await actions()).setDisabled(true)));

  leaf(users, 'enable <name>', 'let a disabled account in again', [
    ['muster users enable bob', 'with his password and keys of before'],
  ]).guestAction(run(async () => (await actions()).setDisabled(false)));

  leaf(users, 'limit <name>', 'how much of the cluster an account is due', [
    ['muster users limit ann --weight 2', 'twice as much as others, when there is not enough'],
    ['muster users limit bob --max-running 20', 'so many of his tasks at once; or all'],
  ])
    .number('--weight <n>', 'its part, compared with that of others (at first: 1)', {
      ...accountWeights,
      fractions: true,
    })
    .valueOrWord('--max-running <n>', 'so many tasks at once at most, or all', {
      word: 'all',
      parse: (text) => parseNumber(text, { min: 1, max: limits.activeTasksMax }),
    })
    .action(run(async () => (await actions()).limitUser));

  leaf(users, 'remove <name>', 'end an account, with its sessions and keys', [
    ['muster users remove bob', 'his tasks go on'],
  ]).guestAction(run(async () => (await actions()).removeUser));

  const sessions = group(program, 'sessions', 'browsers that are signed in');

  leaf(sessions, 'list', 'list who is signed in, from where', [
    ['muster sessions list', 'the newest first'],
  ]).guestAction(run(async () => (await actions()).listSessions));

  leaf(sessions, 'remove <session>', 'sign a browser out', [
    ['muster sessions remove 0123456789abcdef', 'by its id in the list'],
  ])
    .alias('revoke')
    .guestAction(run(async () => (await actions()).endSession));
}
