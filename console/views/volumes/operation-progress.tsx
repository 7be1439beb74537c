/** The progress and the result of one operation on data. */

import { useSignal } from '@preact/signals';
import type { ComponentChildren } from 'preact';
import { useEffect } from 'preact/hooks';
import { outcomeText, progressText } from '../../../src/apps/volumes/model/progress.ts';
import type { OutputOf } from '../../../src/client/client.ts';
import { request } from '../../api/api.ts';
import { useEndpoint } from '../../api/live.ts';
import { useAction } from '../../api/use-action.ts';
import { ErrorMessage } from '../../components/feedback.tsx';
import { Form } from '../../components/form.tsx';
import { Message } from '../../components/message.tsx';
import { State, Verdict } from '../../components/state.tsx';
import { escapeInvisible } from '../../model/format.ts';

export type Operation = OutputOf<'GET /data-operations/:id'>;

const progressMs = 1000;

const levels = { running: 'off', succeeded: 'ok', failed: 'danger', cancelled: 'warning' } as const;

export function detailsOf({ progress, error, warnings }: Operation): string {
  return escapeInvisible(progress ? progressText(progress) : (error ?? warnings.join('; ')));
}

export function Outcome({
  operation,
  problem,
}: {
  readonly operation: Operation;
  readonly problem?: string;
}) {
  return (
    <Verdict level={problem ? 'danger' : levels[operation.state]}>
      The {outcomeText(operation)}
      {problem && `, but ${problem}`}
    </Verdict>
  );
}

/** A form that starts an operation, and then follows it. */
export function OperationForm({
  start,
  onFailed,
  onClose,
  ...form
}: {
  readonly action: string;
  readonly isLocked: boolean;
  readonly children: ComponentChildren;
  readonly start: () => Promise<Operation>;
  readonly onFailed?: () => void;
  readonly onClose: () => void;
}) {
  const started = useSignal<Operation | null>(null);
  const onBack = () => (started.value = null);
  if (started.value)
    return (
      <OperationProgress
        started={started.value}
        onBack={onBack}
        onFailed={onFailed}
        onClose={onClose}
      />
    );
  const submit = async () => (started.value = await start());
  return <Form {...form} cancel="Cancel" onCancel={onClose} onSubmit={submit} />;
}

/** Follows an operation in the dialog that has started it, and ends with its result. */
export function OperationProgress({
  started,
  onBack,
  onFailed,
  onClose,
  actions,
}: {
  readonly started: Operation;
  /** Returns to the form after a failure. */
  readonly onBack?: () => void;
  readonly onFailed?: (() => void) | undefined;
  readonly onClose: () => void;
  /** Further buttons after a success. */
  readonly actions?: (operation: Operation) => ComponentChildren;
}) {
  const current = useSignal(started);
  const { id } = current.value;
  const { data, error } = useEndpoint('GET /data-operations/:id', { id }, progressMs);
  const operation = data.value?.id === id ? data.value : current.value;
  useEffect(() => {
    if (operation.error !== null) onFailed?.();
  }, [operation.error]);
  const { state, kind, progress, warnings } = operation;
  const hasSucceeded = state === 'succeeded';
  return (
    <div class="operation">
      <p role="status">
        <b>
          <Outcome operation={operation} />
        </b>
      </p>
      {progress && (
        <progress
          key={progress.step}
          aria-label="Progress"
          {...(progress.total_bytes !== null && {
            value: progress.bytes ?? 0,
            max: progress.total_bytes,
          })}
        />
      )}
      {!hasSucceeded && <p>{detailsOf(operation)}</p>}
      {state === 'running' && <p class="muted">It continues if you close this dialog.</p>}
      {hasSucceeded && kind !== 'backup' && <Services operation={operation} />}
      {warnings.map((line) => (
        <p key={line} class="notice">
          <Message text={line} />
        </p>
      ))}
      {kind === 'backup' && state === 'failed' && (
        <LargeDataChoice failed={operation} onStarted={(it) => (current.value = it)} />
      )}
      <ErrorMessage error={error.value} />
      <div class="buttons">
        <CancelButton operation={operation} />
        {operation.error !== null && onBack && (
          <button type="button" onClick={onBack}>
            Back
          </button>
        )}
        {hasSucceeded && actions?.(operation)}
        <button type="button" class={hasSucceeded ? 'primary' : ''} onClick={onClose}>
          {hasSucceeded ? 'Done' : 'Close'}
        </button>
      </div>
    </div>
  );
}

/** Repeats a backup whose data was too large for a consistent copy. Its error explains both choices. */
function LargeDataChoice({
  failed: { name: id, oversized },
  onStarted,
}: {
  readonly failed: Operation;
  readonly onStarted: (operation: Operation) => void;
}) {
  const { isBusy, error, run } = useAction();
  if (oversized === undefined) return null;
  const { to, data } = oversized;
  const choose = async (choice: 'stop' | 'live') => {
    const saved = await request('GET /applications/:id/backup-settings', { id });
    const live = [...(saved.find((it) => it.to === to)?.live ?? []), ...data];
    const change = choice === 'live' ? { live } : { stop: true };
    onStarted(await request('POST /applications/:id/backup', { id, to, ...change }));
  };
  return (
    <div class="notice">
      Choose for this and later backups:
      <div class="buttons">
        {(['stop', 'live'] as const).map((it) => (
          <button
            key={it}
            type="button"
            disabled={isBusy}
            onClick={() => void run(() => choose(it))}
          >
            {it === 'stop' ? 'Stop the services meanwhile' : 'Copy live'}
          </button>
        ))}
      </div>
      <ErrorMessage error={error} />
    </div>
  );
}

/** An operation ends when the data is in place, which is before its services are ready. */
function Services({ operation: { name, services } }: { readonly operation: Operation }) {
  const all = useEndpoint('GET /services', {}, progressMs).data.value?.items ?? [];
  const own = all.filter(
    (it) => [it.name, it.project].includes(name) || services.includes(it.name),
  );
  return (
    <ul class="plain outcome" aria-label="Services">
      {own.map((it) => (
        <li key={it.name} class="line-of">
          <a href={`/services/${it.name}`}>{it.name}</a> <State state={it.state} />
        </li>
      ))}
    </ul>
  );
}

export function CancelButton({
  operation: { id, kind, state, is_committed },
}: {
  readonly operation: Operation;
}) {
  const { isBusy, error, run } = useAction();
  if (state !== 'running' || is_committed) return null;
  const cancel = async () => void (await request('POST /data-operations/:id/cancel', { id }));
  return (
    <>
      <button type="button" disabled={isBusy} onClick={() => void run(cancel)}>
        Cancel the {kind}
      </button>
      <ErrorMessage error={error} />
    </>
  );
}
