/** Lists of operations on data, with the buttons that cancel and undo them. */

import { useSignal } from '@preact/signals';
import { operationTitle } from '../../../src/apps/volumes/model/progress.ts';
import type { ServiceView } from '../../../src/client/client.ts';
import { mayManage } from '../../api/identity.ts';
import { useEndpoint } from '../../api/live.ts';
import { LoadingOrError } from '../../components/feedback.tsx';
import { PlainTable } from '../../components/plain-table.tsx';
import { State } from '../../components/state.tsx';
import { ago } from '../../model/format.ts';
import { currentOperations, problemAfter } from '../../model/operations.ts';
import { CancelButton, detailsOf, type Operation, Outcome } from './operation-progress.tsx';
import { UndoDialog } from './restore-dialog.tsx';

/** The number of operations that the table shows, besides older ones that are still running. */
const recentMax = 10;

/** The operations of one application or of all, oldest first. The dialog outlives its button. */
function useOperations(name?: string) {
  const { data, error } = useEndpoint('GET /data-operations');
  const all = (data.value ?? []).filter(
    (it) => name === undefined || it.name === name || it.services.includes(name),
  );
  const toUndo = useSignal<Operation | null>(null);
  const actions = (operation: Operation) =>
    mayManage(operation) &&
    (operation.undo !== null && operation.state === 'succeeded' ? (
      <button type="button" onClick={() => (toUndo.value = operation)}>
        Undo…
      </button>
    ) : (
      <CancelButton operation={operation} />
    ));
  const dialog = toUndo.value && (
    <UndoDialog operation={toUndo.value} onClose={() => (toUndo.value = null)} />
  );
  const placeholder = data.value === null && <LoadingOrError error={error.value} />;
  return { all, actions, dialog, placeholder };
}

/** The running operations of a project, service or volume, or the outcome of its last update. */
export function CurrentOperations({
  name,
  services,
}: {
  readonly name: string;
  readonly services: readonly ServiceView[];
}) {
  const { all, actions, dialog } = useOperations(name);
  return (
    <>
      {currentOperations(all, Date.now()).map((it) => (
        <div key={it.id} class="notice verdict">
          <div>
            <Outcome operation={it} problem={problemAfter(it, services)} />{' '}
            <span class="muted">(started {ago(it.started_at, Date.now())})</span>
            <div>{detailsOf(it)}</div>
          </div>
          {actions(it)}
        </div>
      ))}
      {dialog}
    </>
  );
}

export function Operations({ name }: { readonly name?: string }) {
  const { all, actions, dialog, placeholder } = useOperations(name);
  return (
    <>
      <div class="title second">
        <h2>Operations</h2>
      </div>
      <PlainTable
        label="Operations"
        rows={all.toReversed().filter((it, at) => at < recentMax || it.state === 'running')}
        keyOf={({ id }) => id}
        columns={[
          { title: 'Operation', isLong: true, cell: operationTitle },
          { title: 'State', cell: ({ state }) => <State state={state} /> },
          { title: 'Started', cell: (it) => ago(it.started_at, Date.now()) },
          { title: 'Details', isLong: true, cell: detailsOf },
        ]}
        actions={actions}
        empty={placeholder || <p class="muted">No backup, restore or move has run recently.</p>}
      />
      {dialog}
    </>
  );
}
