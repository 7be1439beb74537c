/**
 * The plan of a change to a named object. Planning and applying compute it with the same code, and a request
 * with the id of an earlier plan fails unless the two are equal.
 */
import { canonicalJson } from '../../lib/canonical-json.ts';
import { MusterError } from '../../lib/errors.ts';
import { nullable, optional, Type, type Wire } from '../../lib/schema.ts';
import { diffFields, withoutValues } from './field-diff.ts';

export const FieldChanges = Type.Array(
  Type.Object({
    field: Type.String({ description: 'such as `env.LEVEL` or `volumes./data`' }),
    before: nullable(Type.String()),
    after: nullable(Type.String()),
  }),
);

export const ChangePlan = Type.Object({
  plan_id: Type.String({ description: 'identifies the current state and the result' }),
  action: Type.Enum(['create', 'update', 'keep']),
  changes: FieldChanges,
  losses: Type.Array(Type.String(), {
    description:
      'the volumes, secrets and sign-in that are dropped; each must be in `confirmed_losses`',
  }),
  warnings: Type.Optional(
    Type.Array(Type.String(), { description: 'why a listed change may not take effect' }),
  ),
});
export type ChangePlan = Wire<typeof ChangePlan>;

/** The fields of every request that has a plan. */
export const planFields = optional({
  plan_id: Type.String({
    maxLength: 128,
    description: 'fail with 409 unless this is still the plan',
  }),
  confirmed_losses: Type.Array(Type.String({ maxLength: 8192 }), {
    maxItems: 2000,
    description: 'the entries of the plan’s `losses` that the caller accepts',
  }),
  show_values: Type.Boolean({
    description:
      'include the values of environment variables in the plan, if the caller may read them',
  }),
});

export interface PlanConsent {
  readonly plan_id?: string;
  readonly confirmed_losses?: readonly string[];
}

/** @param options `digestOf` must be keyed, because the configurations may contain passwords. */
export function planChange(
  before: object | undefined,
  after: object,
  options: {
    readonly losses: readonly string[];
    readonly showsValues: boolean;
    digestOf(text: string): string;
  },
): ChangePlan {
  const changes = diffFields(before, after);
  const action = changes.length > 0 ? 'update' : 'keep';
  return {
    plan_id: options.digestOf(canonicalJson([before, after])),
    action: before === undefined ? 'create' : action,
    changes: options.showsValues ? changes : withoutValues(changes),
    losses: options.losses,
  };
}

export function stalePlan(subject: string): MusterError {
  return new MusterError('CONFLICT', `the plan for ${subject} is out of date`, {
    details: 'the cluster, an image or the request has changed since the plan was made',
    suggestion: 'make a new plan, and review it',
  });
}

/** Throws CONFLICT unless the request may apply the plan. Repeating an applied request is harmless. */
export function checkPlan(subject: string, plan: ChangePlan, request: PlanConsent): void {
  const { plan_id: id = plan.plan_id, confirmed_losses: confirmed = [] } = request;
  if (id !== plan.plan_id && plan.action !== 'keep') throw stalePlan(subject);
  const losses = plan.losses.filter((loss) => !confirmed.includes(loss));
  if (losses.length === 0) return;
  throw new MusterError('CONFLICT', `this change to ${subject} needs confirmation`, {
    details: `it drops ${losses.join('; ')}`,
    suggestion: `keep them in the request, or set confirmed_losses to ${JSON.stringify(losses)}`,
  });
}
