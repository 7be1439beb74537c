/** Plans and applies configuration documents. */
import { hash } from 'node:crypto';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { allowFlags, describeItem, unapproved } from '../../domain/changes/allow.ts';
import { stalePlan } from '../../domain/changes/plan.ts';
import { canonicalJson } from '../../lib/canonical-json.ts';
import { MusterError } from '../../lib/errors.ts';
import { printable } from '../../lib/printable.ts';
import type { Cli } from '../cli.ts';
import { changeText, confirmPlan, type PlanFlags, planIdNote } from '../plan.ts';
import { canPrompt, confirm } from '../prompt.ts';
import { type KindName, kindNames, schemaFile } from './documents.ts';
import { type Located, readDocuments } from './files.ts';
import { otherOwners, type PlanContext, type Planned } from './kind.ts';
import { kinds } from './kinds.ts';

export type ApplyFlags = PlanFlags & PlanContext['flags'] & { readonly prune?: boolean };

interface Subject {
  readonly kind: KindName;
  readonly name: string;
}
type Step = Subject & Planned;
type Failure = Subject & { readonly error: string };

const digestOf = (value: unknown) => hash('sha256', canonicalJson(value)).slice(0, 32);

function failureOf({ kind, name }: Subject, error: unknown): Failure {
  if (!(error instanceof MusterError) || error.code === 'UNAUTHENTICATED') throw error;
  return {
    kind,
    name,
    error: [error.message, error.details, error.suggestion].filter(Boolean).join('\n  '),
  };
}

/** An object that cannot be applied does not hold back the others, but it prevents all removals. */
export async function applyDocuments(
  cli: Cli,
  paths: readonly string[],
  texts: ReadonlyMap<string, string>,
  flags: ApplyFlags,
): Promise<number> {
  const located = readDocuments(paths, texts);
  const isExport = paths.some((path) => existsSync(join(path, schemaFile)));
  if (located.length === 0 && !isExport)
    throw new MusterError('INVALID_ARGUMENT', `there is no configuration in ${paths.join(', ')}`, {
      suggestion: 'to start from the current configuration, run: muster export --into DIR',
    });
  const steps: Step[] = [];
  const failures: Failure[] = [];
  for (const kind of kindNames) {
    for (const { path, document } of located.filter((it) => it.document.kind === kind)) {
      await kinds[kind].plan(document, { cli, path, flags }).then(
        (plan) => steps.push({ kind, name: document.name, ...plan }),
        (error: unknown) => failures.push(failureOf(document, error)),
      );
    }
  }
  if (flags.prune && failures.length === 0) steps.push(...(await removals(cli, located, isExport)));
  const pending = steps.filter(({ action }) => action !== 'keep');
  // The rest of a project's id is its node, which the load decides while the project is new.
  const id = digestOf(pending.map((it) => [it.kind, it.name, it.plan_id.split('.')[0]]));
  if ((flags.plan ?? id) !== id) throw stalePlan(paths.join(', '));
  if (cli.format !== 'json' && !cli.quiet) await cli.out.write(steps.map(stepText).join(''));
  const unplanned = failures.length;
  await cli.err.write(failures.map(failureText).join(''));
  if (!flags.dryRun && !(await isConfirmed(cli, pending, flags))) return 1;
  let applied = 0;
  for (const step of flags.dryRun ? [] : pending) {
    if (step.action === 'remove' && failures.length > 0) break;
    await step.apply().then(
      () => (applied += 1),
      (error: unknown) => failures.push(failureOf(step, error)),
    );
  }
  if (cli.format === 'json')
    await cli.writeJson({ plan_id: id, objects: steps, applied, failures });
  await cli.err.write(failures.slice(unplanned).map(failureText).join(''));
  if (flags.prune && failures.length > 0)
    await cli.note('muster: --prune stops at the first failure');
  if (pending.length + failures.length === 0) await cli.note('no changes');
  else if (!flags.dryRun) await cli.note(`${applied} changed, ${failures.length} failed`);
  else if (pending.length > 0) await planIdNote(cli, id);
  return failures.length > 0 ? 1 : 0;
}

/** Only a whole export describes the kinds of which it has no document. */
async function removals(cli: Cli, located: readonly Located[], isExport: boolean): Promise<Step[]> {
  const steps: Step[] = [];
  const other = await otherOwners(cli);
  let keepsAny = false;
  for (const kind of kindNames.toReversed()) {
    const names = located.flatMap(({ document }) => (document.kind === kind ? document.name : []));
    if (names.length === 0 && !isExport) continue;
    const list = () => kinds[kind].list(cli, () => undefined);
    for (const { document, files, owner } of await list()) {
      const { name } = document;
      keepsAny ||= names.includes(name);
      if (names.includes(name)) continue;
      const id = digestOf([document, files]);
      const apply = async () => {
        const current = (await list()).find((it) => digestOf([it.document, it.files]) === id);
        if (current === undefined) throw stalePlan(name);
        await current.remove();
      };
      const losses = other(owner) ? [`the ${kind} ${name} of ${owner}`] : [];
      steps.push({ kind, name, action: 'remove', changes: [], losses, plan_id: id, apply });
    }
  }
  if (keepsAny || steps.length < 2) return steps;
  // The directory is probably empty by accident, or describes another cluster.
  return steps.map((step) => ({ ...step, losses: [`the ${step.kind} ${step.name}`] }));
}

function failureText({ kind, name, error }: Failure): string {
  return `cannot apply ${kind} ${name}: ${error}\n`.replaceAll(/[^\n]+/g, printable);
}

function stepText({ action, kind, name, changes, losses, access = [], notes = [] }: Step): string {
  const more = [
    ...access.map((it) => `! uses ${describeItem(it)}`),
    ...notes.map((it) => `note: ${it}`),
  ];
  return `${[changeText(`${action} ${kind} ${name}`, changes, losses), ...more.map(printable)].join('\n  ')}\n`;
}

async function isConfirmed(
  cli: Cli,
  steps: readonly Step[],
  { allow, yes }: ApplyFlags,
): Promise<boolean> {
  const missing = unapproved(
    steps.flatMap(({ access = [] }) => access),
    allow,
  );
  if (missing.length > 0 && (yes || !canPrompt(cli)))
    throw new MusterError('PERMISSION_DENIED', 'this change needs approval', {
      details: `it uses ${missing.map(describeItem).join('; ')}`,
      suggestion: `nothing was changed; repeat the command with: ${allowFlags(missing)}`,
    });
  if (yes) return true;
  const parts = steps.flatMap(({ name, losses = [], access = [] }) => [
    ...losses.map((loss) => `drops ${loss}`),
    ...unapproved(access, allow).map((one) => `gives ${name} ${one.name}`),
  ]);
  if (parts.length > 0) return await confirmPlan(cli, parts.join('; '));
  return steps.length === 0 || (await confirm(cli, 'Apply this plan?', true));
}
