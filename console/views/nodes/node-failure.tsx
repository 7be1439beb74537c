/** The section of the node panel that predicts the effects of the node's failure. */
import { useSignal } from '@preact/signals';
import { useEndpoint } from '../../api/live.ts';
import { LoadingOrError } from '../../components/feedback.tsx';
import { Summary } from '../../components/summary.tsx';
import { sanitise } from '../../model/format.ts';

const tones = { moves: 'ok', waits: 'warning', stops: 'danger' } as const;

/** The plan is requested only while the section is open. */
export function NodeFailure({ nodeId }: { readonly nodeId: string }) {
  const isOpen = useSignal(false);
  return (
    <details
      class="more"
      onToggle={({ currentTarget }) => {
        isOpen.value = currentTarget.open;
      }}
    >
      <Summary>If this node fails</Summary>
      {isOpen.value ? <FailurePlan nodeId={nodeId} /> : null}
    </details>
  );
}

function FailurePlan({ nodeId }: { readonly nodeId: string }) {
  const { data, error } = useEndpoint('GET /nodes/:id/failure-plan', { id: nodeId });
  if (data.value === null) return <LoadingOrError error={error.value} />;
  const { keeps_controller: keepsController, workloads } = data.value;
  return (
    <ul class="plain">
      {keepsController ? null : (
        <li class="danger">The cluster would have no controller, and would accept no new work.</li>
      )}
      {workloads.length === 0 ? <li class="muted">No work is running on this node.</li> : null}
      {workloads.map(({ task_id: id, name, effect, to, reason }) => (
        <li key={id}>
          <a href={`/tasks/${id}`}>{sanitise(name)}</a> <span class={tones[effect]}>{effect}</span>{' '}
          <span class="muted">{to === null ? sanitise(`(${reason})`) : `to ${sanitise(to)}`}</span>
        </li>
      ))}
    </ul>
  );
}
