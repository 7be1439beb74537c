/** Handlers for `muster policy`. */

import { parse } from 'node:path';
import type { PolicyTestView, PolicyView } from '../../core/policy/api.ts';
import { effects } from '../../core/policy/model/replay.ts';
import { MusterError } from '../../lib/errors.ts';
import { printable } from '../../lib/printable.ts';
import { type Cli, listing } from '../cli.ts';
import { readTextArgument } from '../prompt.ts';
import { viewOf } from '../render/column.ts';

type Arguments = readonly string[];
interface FileOptions {
  readonly name?: string;
  readonly dryRun?: boolean;
}

const noPolicies = 'no policies; create one with: muster apply -f policy.toml';

const policyView = viewOf<PolicyView>('name', {
  name: {},
  format: {},
  rules: { value: ({ rules }) => rules.map(({ name }) => name).join(', '), mayShrink: true },
  applied_by: { isDroppable: true },
  applied_at: { title: 'applied', isDroppable: true },
  source: [],
  notes: [],
});

const ruleView = viewOf<PolicyView['rules'][number] & { readonly policy: string }>('name', {
  policy: {},
  name: { title: 'rule' },
  kind: {},
  mode: {},
  message: {},
  expression: { as: (text) => text.trim().replaceAll(/\s*\n\s*/g, ' ') },
  warnings: {},
  last_warned_task_id: { title: 'last warned task' },
});

const effectView = viewOf<PolicyTestView['tasks'][number]>('task_id', {
  task_id: { title: 'task' },
  name: { mayShrink: true },
  owner: { isDroppable: true },
  effect: { tone: ({ effect }) => (effect === 'rejected' ? 'danger' : 'warning') },
  node: {},
  moved_to: {},
  reason: { mayShrink: true },
});

function policyOf(path: string, source: string, { name }: FileOptions) {
  const hasOwnName = path === '-' || source.trimStart().startsWith('{');
  return { source, name: name ?? (hasOwnName ? undefined : parse(path).name) };
}

export async function applyPolicy(cli: Cli, path: string, source: string, options: FileOptions) {
  if (options.dryRun) return await showEffects(cli, policyOf(path, source, options));
  const policy = await cli.request('POST /policies', policyOf(path, source, options));
  await cli.showChange(policyView, policy, `applied the policy ${policy.name}`);
  for (const note of policy.notes) await cli.note(printable(note));
}

export async function testPolicy(cli: Cli, [path = '']: Arguments, options: FileOptions) {
  const source = await readTextArgument(path);
  await showEffects(cli, policyOf(path, source, options));
}

async function showEffects(cli: Cli, policy: ReturnType<typeof policyOf>) {
  const result = await cli.request('POST /policies/test', policy);
  if (cli.format === 'json' && !cli.quiet) return await cli.writeJson(result);
  const { tasks, tasks_tested: tested, notes } = result;
  const counts = effects.map(
    (effect) => `${tasks.filter((task) => task.effect === effect).length} ${effect}`,
  );
  const total = `${tested} recent ${tested === 1 ? 'task' : 'tasks'}`;
  if (cli.format === 'table' && !cli.quiet)
    await cli.out.write(`the policy is valid; of ${total}: ${counts.join(', ')}\n`);
  if (tasks.length > 0 || cli.format !== 'table') await cli.showList(effectView, tasks, '');
  for (const note of notes) await cli.note(printable(note));
}

export const listPolicies = listing(policyView, (cli) => cli.request('GET /policies'), noPolicies);

export async function showPolicy(
  cli: Cli,
  [name]: Arguments,
  options: { readonly source?: boolean },
): Promise<void> {
  if (options.source) {
    const id = name ?? (await onlyPolicyName(cli));
    const { source } = await cli.request('GET /policies/:id', { id });
    return await cli.out.write(cli.out.isTty ? source.replaceAll(/[^\n]+/g, printable) : source);
  }
  const one = name === undefined ? null : await cli.request('GET /policies/:id', { id: name });
  const policies = one ? [one] : await cli.request('GET /policies');
  if (cli.format === 'json' && !cli.quiet) return await cli.writeJson(one ?? policies);
  const rows = policies.flatMap(({ name: policy, rules }) =>
    rules.map((rule) => ({ policy, ...rule })),
  );
  if (cli.format !== 'table' || cli.quiet || rows.length === 0)
    return await cli.showList(ruleView, rows, noPolicies);
  for (const [at, row] of rows.entries()) {
    if (at > 0) await cli.out.write('\n');
    const isShown = ({ key }: { readonly key: string }) =>
      row.mode === 'warn' || !key.includes('warn');
    await cli.showOne({ ...ruleView, columns: ruleView.columns.filter(isShown) }, row);
  }
}

export async function removePolicy(cli: Cli, [name]: Arguments): Promise<void> {
  const id = name ?? (await onlyPolicyName(cli));
  const removed = await cli.request('DELETE /policies/:id', { id });
  await cli.showChange(policyView, removed, `removed the policy ${removed.name}`);
}

async function onlyPolicyName(cli: Cli): Promise<string> {
  const names = (await cli.request('GET /policies')).map(({ name }) => name);
  const [only, other] = names;
  if (only === undefined) throw new MusterError('NOT_FOUND', 'the cluster has no policy');
  if (other === undefined) return only;
  throw new MusterError('INVALID_ARGUMENT', 'the cluster has several policies', {
    suggestion: `specify one of: ${names.join(', ')}`,
  });
}
