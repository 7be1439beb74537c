/** Operations on data, with their progress and a button that cancels them. */
import { progressText } from '../../../src/apps/volumes/model/progress.ts';
import type { OutputOf } from '../../../src/client/client.ts';
import { request } from '../../api/api.ts';
import { useEndpoint } from '../../api/live.ts';
import { useAction } from '../../api/use-action.ts';
import { ErrorMessage } from '../../components/feedback.tsx';
import { PlainTable } from '../../components/plain-table.tsx';
import { State } from '../../components/state.tsx';
import { ago, sanitise } from '../../model/format.ts';

type Operation = OutputOf<'GET /volume-operations/:id'>;

/** The number of operations that the table shows, besides older ones that are still running. */
const recentMax = 10;

export function detailsOf({ progress, error, warnings, undo }: Operation): string {
  const notes = undo === null ? warnings : [...warnings, `to undo it: ${undo}`];
  return sanitise(progress ? progressText(progress) : (error ?? notes.join('; ')));
}

function CancelButton({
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

/** The running operations of a project, service or volume, or the outcome of its last update. */
export function CurrentOperations({ name }: { readonly name: string }) {
  const { data } = useEndpoint('GET /volume-operations');
  const all = (data.value ?? []).filter((it) => it.name === name || it.services.includes(name));
  const own = all.filter(
    (it) =>
      it.state === 'running' || (it === all.at(-1) && ['update', 'rollback'].includes(it.kind)),
  );
  return (
    <>
      {own.map((it) => (
        <div key={it.id} class="notice">
          The {it.kind} of {it.name} ({it.state}, {ago(it.started_at, Date.now())}): {detailsOf(it)}{' '}
          <CancelButton operation={it} />
        </div>
      ))}
    </>
  );
}

export function Operations() {
  const { data } = useEndpoint('GET /volume-operations');
  return (
    <>
      <div class="title second">
        <h2>Operations</h2>
      </div>
      <PlainTable
        label="Operations"
        rows={(data.value ?? [])
          .toReversed()
          .filter((it, at) => at < recentMax || it.state === 'running')}
        keyOf={({ id }) => id}
        columns={[
          { title: 'Operation', isLong: true, cell: ({ kind, name }) => `${kind} of ${name}` },
          { title: 'State', cell: ({ state }) => <State state={state} /> },
          { title: 'Started', cell: (it) => ago(it.started_at, Date.now()) },
          { title: 'Details', isLong: true, cell: detailsOf },
        ]}
        actions={(operation) => <CancelButton operation={operation} />}
        empty={<p class="muted">No backup, restore or move has run recently.</p>}
      />
    </>
  );
}
