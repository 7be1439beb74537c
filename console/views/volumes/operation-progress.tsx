/** The progress and the result of one operation on data. */
import type { ComponentChildren } from 'preact';
import { outcomeText, progressText } from '../../../src/apps/volumes/model/progress.ts';
import type { OutputOf } from '../../../src/client/client.ts';
import { request } from '../../api/api.ts';
import { useEndpoint } from '../../api/live.ts';
import { useAction } from '../../api/use-action.ts';
import { ErrorMessage } from '../../components/feedback.tsx';
import { State, Verdict } from '../../components/state.tsx';
import { advice } from '../../model/advice.ts';

export type Operation = OutputOf<'GET /volume-operations/:id'>;

const progressMs = 1000;

const levels = { running: 'off', succeeded: 'ok', failed: 'danger', cancelled: 'warning' } as const;

export function detailsOf({ progress, error, warnings }: Operation): string {
  return advice(progress ? progressText(progress) : (error ?? warnings.join('; ')));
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

/** Follows an operation in the dialog that has started it, and ends with its result. */
export function OperationProgress({
  started,
  onBack,
  onClose,
  actions,
}: {
  readonly started: Operation;
  /** Returns to the form after a failure. */
  readonly onBack?: () => void;
  readonly onClose: () => void;
  /** Further buttons after a success. */
  readonly actions?: (operation: Operation) => ComponentChildren;
}) {
  const { data, error } = useEndpoint('GET /volume-operations/:id', { id: started.id }, progressMs);
  const operation = data.value ?? started;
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
          {advice(line)}
        </p>
      ))}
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
  const cancel = async () => void (await request('POST /volume-operations/:id/cancel', { id }));
  return (
    <>
      <button type="button" disabled={isBusy} onClick={() => void run(cancel)}>
        Cancel the {kind}
      </button>
      <ErrorMessage error={error} />
    </>
  );
}
