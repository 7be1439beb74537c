/** The diff of a plan, the form that shows it before a change, and the history of changes. */
import { useSignal } from '@preact/signals';
import type { ComponentChildren } from 'preact';
import { useEffect, useRef } from 'preact/hooks';
import type { InputOf, ServiceView } from '../../../src/client/client.ts';
import type { FieldChange } from '../../../src/domain/changes/field-diff.ts';
import type { ChangePlan, PlanConsent } from '../../../src/domain/changes/plan.ts';
import { request } from '../../api/api.ts';
import { closePanel } from '../../api/keyboard.ts';
import { useEndpoint } from '../../api/live.ts';
import { untilApplied } from '../../api/operations.ts';
import { LoadingOrError } from '../../components/feedback.tsx';
import { Checkbox, Form } from '../../components/form.tsx';
import { escapeInvisible, sanitise, timestamp } from '../../model/format.ts';

export function Diff({ changes }: { readonly changes: readonly FieldChange[] }) {
  if (changes.length === 0) return null;
  return (
    <ul class="diff" aria-label="Changed fields">
      {changes.map(({ field, before, after }) => (
        <li key={field}>
          <span>{escapeInvisible(field)}</span>
          {before === null ? null : <del>− {escapeInvisible(before)}</del>}
          {after === null ? null : <ins>+ {escapeInvisible(after)}</ins>}
        </li>
      ))}
    </ul>
  );
}

export function ConfirmLosses({
  losses,
  ...state
}: {
  readonly losses: readonly string[];
  readonly isOn: boolean;
  readonly onChange: (isOn: boolean) => void;
}) {
  if (losses.length === 0) return null;
  return (
    <div class="notice warning-edge">
      <Checkbox label={`Drop ${escapeInvisible(losses.join('; '))}`} {...state} />
    </div>
  );
}

export interface PlannedChange {
  readonly plan: ChangePlan;
  apply(this: void, consent: PlanConsent & { readonly skip_backup: boolean }): Promise<ServiceView>;
}

export async function planUpdate(
  input: InputOf<'POST /services/:id/update'>,
): Promise<PlannedChange> {
  const plan = await request('POST /services/:id/plan', { ...input, show_values: true });
  return {
    plan,
    apply: (consent) => request('POST /services/:id/update', { ...input, ...consent }),
  };
}

/** Creates an object at once, but changes an existing one only after showing the plan. */
export function PlannedForm({
  action = 'Review changes',
  values,
  makePlan,
  onApplied,
  onCancel = closePanel,
  children,
}: {
  readonly action?: string;
  /** The values of the fields. A plan is shown only while they stay the same. */
  readonly values: unknown;
  readonly makePlan: () => Promise<PlannedChange>;
  readonly onApplied: () => void;
  readonly onCancel?: () => void;
  readonly children: ComponentChildren;
}) {
  const input = JSON.stringify(values);
  const last = useSignal<(PlannedChange & { readonly input: string }) | null>(null);
  const isConfirmed = useSignal(false);
  const skipsBackup = useSignal(false);
  const shown = last.value?.input === input ? last.value : null;
  const section = useRef<HTMLElement>(null);
  useEffect(() => {
    section.current?.scrollIntoView({ block: 'start' });
  }, [shown]);
  const submit = async () => {
    const { plan, apply } = shown ?? (await makePlan());
    const needsReview = shown === null && plan.action !== 'create';
    isConfirmed.value = false;
    // After a failure, the form plans again.
    last.value = needsReview ? { plan, apply, input } : null;
    if (needsReview) return;
    const consent = { plan_id: plan.plan_id, confirmed_losses: plan.losses };
    await untilApplied(await apply({ ...consent, skip_backup: skipsBackup.value }));
    onApplied();
  };
  const { changes = [], losses = [] } = shown?.plan ?? {};
  return (
    <Form
      action={shown ? 'Apply changes' : action}
      isLocked={shown?.plan.action === 'keep' || (losses.length > 0 && !isConfirmed.value)}
      cancel="Close"
      onCancel={onCancel}
      onSubmit={submit}
    >
      {children}
      {shown && (
        <section ref={section} class="plan" aria-label="Plan">
          <h3 aria-live="polite">
            Plan: {changes.length === 0 ? 'no changes' : 'update the service'}
          </h3>
          <Diff changes={changes} />
          {shown.plan.warnings?.map((text) => (
            <p key={text} class="notice warning-edge">
              {text}
            </p>
          ))}
          {changes.some(({ field }) => field === 'version') ? (
            <p class="muted">The replicas are replaced. To undo the change, use “Roll back”.</p>
          ) : null}
          {changes.some(({ field }) => field.startsWith('image')) && (
            <Checkbox
              label="Take no snapshot before an image changes"
              name="skip_backup"
              isOn={skipsBackup.value}
              onChange={(isOn) => (skipsBackup.value = isOn)}
            />
          )}
          <ConfirmLosses
            losses={losses}
            isOn={isConfirmed.value}
            onChange={(isOn) => (isConfirmed.value = isOn)}
          />
        </section>
      )}
    </Form>
  );
}

export function History({
  kind,
  name,
}: {
  readonly kind: 'services' | 'projects';
  readonly name: string;
}) {
  const { data, error } = useEndpoint(`GET /${kind}/:id/history`, { id: name, show_values: true });
  if (data.value === null) return <LoadingOrError error={error.value} />;
  if (data.value.length === 0) return <p class="muted">No changes have been recorded.</p>;
  return (
    <ul class="plain" aria-label="History">
      {data.value.map(({ at, by, service, action, changes }) => (
        <li key={`${at} ${service}`}>
          <p>
            <b>
              {service} {action}d
            </b>{' '}
            <span class="muted">
              {timestamp(at, Date.now())}, by {sanitise(by ?? 'an automatic rollback')}
            </span>
          </p>
          <Diff changes={changes} />
        </li>
      ))}
    </ul>
  );
}
