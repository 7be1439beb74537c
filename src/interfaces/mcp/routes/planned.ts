/** The arguments and the steps that the tools with a plan share. */
import { type ChangePlan, planFields } from '../../../domain/changes/plan.ts';
import { Type } from '../../../lib/schema.ts';
import { json } from './tool.ts';

export const planArguments = {
  dry_run: Type.Optional(Type.Boolean({ description: 'only return the plan, with its diff' })),
  plan_id: planFields.plan_id,
  confirmed_losses: Type.Optional(
    Type.Array(Type.String(), {
      description: 'the entries of the plan’s `losses` that the user has agreed to',
    }),
  ),
};

/** Applies exactly the given plan, unless this is a dry run. The result includes the plan. */
export async function applyPlan(
  plan: Pick<ChangePlan, 'plan_id'>,
  isDryRun: boolean | undefined,
  apply: (id: Pick<ChangePlan, 'plan_id'>) => Promise<object>,
): Promise<string[]> {
  return [json(isDryRun ? plan : { ...(await apply({ plan_id: plan.plan_id })), plan })];
}
