/** Command definitions for `apply` and `export`. */
import { leaf, type MusterCommand, type Run } from '../command.ts';
import { defineResultFlags } from '../tasks/run-commands.ts';

export function define(program: MusterCommand, run: Run): void {
  const apply = leaf(program, 'apply [path]', 'apply configuration, a task file or a policy file', [
    ['muster apply -f cluster/ --dry-run', 'show what would change'],
    ['muster apply -f cluster/ --prune', 'also remove the objects that have no file'],
    ['muster apply -f sweep.toml', 'submit tasks with dependencies; prints their IDs'],
    ['generate | muster apply -f -', 'one task or a list, as JSON on stdin'],
    ['muster apply -f policy.toml', 'a file of [[rule]] tables'],
  ])
    .repeated('-f, --file <path>', 'a file, a directory, or - for stdin')
    .choice('--type <type>', 'type of the file (default: detected)', [
      'configuration',
      'tasks',
      'policy',
    ])
    .option('--dry-run', 'print the plan, and change nothing')
    .optionsGroup('Configuration:')
    .option('--plan <id>', 'fail unless the plan is still the one that --dry-run printed')
    .option('--prune', 'remove the objects that the directory lacks, but no volumes or secrets')
    .option('-y, --yes', 'confirm what the plan drops, without a prompt; approves no access')
    .repeated('--allow <item>', 'approve access that the plan names, or adopt or storage-change')
    .option('--skip-backup', 'take no snapshot before an image changes')
    .optionsGroup('Policy file:')
    .option('--name <name>', 'name of the policy (default: the file name without its extension)')
    .optionsGroup('Task file:')
    .option('--idempotency-key <key>', 'resubmitting with the same key returns the existing tasks');
  defineResultFlags(apply);
  apply.action(run(async () => (await import('./actions.ts')).apply));

  leaf(program, 'export', 'write the configuration as files for Git, without secrets', [
    [
      'muster export --into cluster/',
      'services, projects, schedules, backups, policies, pools, alerts',
    ],
  ])
    .requiredOption('--into <directory>', 'directory to create or update')
    .option('--with-uploads', 'also download uploaded programs and files, which Git will ignore')
    .action(run(async () => (await import('./export.ts')).exportConfiguration));
}
