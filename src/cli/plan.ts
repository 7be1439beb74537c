/** Prints the plan of a change, and obtains the confirmation that it needs. */
import { describeChange, type FieldChange } from '../domain/changes/field-diff.ts';
import { type ChangePlan, type PlanConsent, stalePlan } from '../domain/changes/plan.ts';
import { MusterError } from '../lib/errors.ts';
import { printable } from '../lib/printable.ts';
import type { Cli } from './cli.ts';
import { canPrompt, confirm } from './prompt.ts';

export interface PlanFlags {
  readonly dryRun?: boolean;
  readonly yes?: boolean;
  /** The id that an earlier dry run printed. */
  readonly plan?: string;
}

/** The values of environment variables appear on a terminal, but not in the log of a script. */
export const valueFields = ({ out, err, env }: Cli) =>
  out.isTty && err.isTty && !env['CI'] ? { show_values: true } : {};

const fileLinesMax = 20;

/** One line for each change. A long list of uploaded files is shortened. */
export function changeLines(changes: readonly FieldChange[]): string[] {
  const omitted = new Set(
    changes.filter(({ field }) => /^(inputs|seeds)\./.test(field)).slice(fileLinesMax),
  );
  const lines = changes.filter((change) => !omitted.has(change)).map(describeChange);
  return omitted.size === 0 ? lines : [...lines, `and ${omitted.size} more files`];
}

export function changeText(
  title: string,
  changes: readonly FieldChange[],
  losses: readonly string[] = [],
): string {
  const dropped = losses.map((loss) => printable(`! drops ${loss}`));
  return [printable(title), ...changeLines(changes), ...dropped].join('\n  ');
}

export async function planIdNote(cli: Cli, id: string): Promise<void> {
  if (cli.format === 'table')
    await cli.note(`\nTo apply exactly this plan, replace --dry-run with --plan ${printable(id)}`);
}

/** Prompts for what `details` describes. Throws PERMISSION_DENIED if there is no terminal. */
export async function confirmPlan(cli: Cli, details: string): Promise<boolean> {
  if (canPrompt(cli))
    return await confirm(cli, `This change ${printable(details)}. Apply it?`, false);
  throw new MusterError('PERMISSION_DENIED', 'this change needs confirmation', {
    details: `it ${details}`,
    suggestion: 'nothing was changed; if this is intended, repeat the command with --yes',
  });
}

/**
 * Shows a plan. Returns the request fields that apply exactly that plan, or the exit code if the command
 * ends here.
 * @param subject Such as `service web`.
 */
export async function reviewPlan(
  cli: Cli,
  subject: string,
  plan: ChangePlan,
  flags: PlanFlags,
): Promise<PlanConsent | number> {
  const { plan_id: id, action, changes, losses, warnings = [] } = plan;
  if ((flags.plan ?? id) !== id) throw stalePlan(`the ${subject}`);
  const text = [
    changeText(`${action} ${subject}`, changes, losses),
    ...warnings.map((it) => printable(`! ${it}`)),
  ].join('\n  ');
  if (flags.dryRun) {
    await (cli.format === 'json' ? cli.writeJson(plan) : cli.out.write(`${text}\n`));
    await planIdNote(cli, id);
    return 0;
  }
  if (action !== 'create' && cli.format === 'table') await cli.note(text);
  if (losses.length > 0 && !flags.yes && !(await confirmPlan(cli, `drops ${losses.join('; ')}`)))
    return 1;
  return { plan_id: id, confirmed_losses: losses };
}
