/** Command definitions for `policy`. */

import { group, leaf, type MusterCommand, type Run } from '../command.ts';

const nameHelp =
  'name of the policy (default: the file name without its extension, or the name in a Hypercore policy)';

/** Defines `policy`. */
export function define(program: MusterCommand, run: Run): void {
  const policy = group(program, 'policy', 'manage the rules that admit and place work');
  const actions = () => import('./actions.ts');

  leaf(policy, 'test <file>', 'list the recent tasks that a policy would have rejected or moved', [
    ['muster policy test policy.toml', 'changes nothing'],
  ])
    .option('--name <name>', nameHelp)
    .action(run(async () => (await actions()).testPolicy));

  leaf(policy, 'list', 'list policies', [
    ['muster policy list', 'includes the names of their rules'],
  ]).remoteAction(run(async () => (await actions()).listPolicies));

  leaf(policy, 'show [name]', 'show the rules of one policy or of all policies', [
    ['muster policy show', 'every rule, with its expression'],
    ['muster policy show gpus --source > gpus.toml', 'the file as it was applied'],
  ])
    .option('--source', 'print the policy file')
    .remoteAction(run(async () => (await actions()).showPolicy));

  leaf(policy, 'remove [name]', 'remove a policy', [
    ['muster policy remove gpus', 'tasks that it held can start'],
    ['muster policy remove', 'remove the only policy'],
  ]).remoteAction(run(async () => (await actions()).removePolicy));
}
