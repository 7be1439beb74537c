/** The Pools page: each pool with its workers and its last failure. */

import { useSignal } from '@preact/signals';
import type { PoolView } from '../../../src/client/client.ts';
import { request } from '../../api/api.ts';
import { isAdmin } from '../../api/identity.ts';
import { useLive } from '../../api/live.ts';
import { useAction } from '../../api/use-action.ts';
import { Confirm, DialogButton, RemoveButton } from '../../components/dialog.tsx';
import { Empty, ErrorMessage, LoadingOrError } from '../../components/feedback.tsx';
import { Checkbox, TextField } from '../../components/form.tsx';
import { PlainTable } from '../../components/plain-table.tsx';
import { Summary } from '../../components/summary.tsx';
import {
  dateAndTime,
  duration,
  escapeInvisible,
  plural,
  sanitise,
  size,
} from '../../model/format.ts';
import { SectionTabs } from '../navigation.tsx';
import { NodeField } from './node-field.tsx';

export function Pools() {
  const { data, error, refresh } = useLive('pools', (signal) =>
    request('GET /pools', {}, { signal }),
  );
  return (
    <main class="pools">
      <div class="title">
        <h1>Nodes</h1>
        {isAdmin() && (
          <DialogButton label="Add pool…" class="primary" onClosed={refresh}>
            {(onClose) => <AddPool onClose={onClose} />}
          </DialogButton>
        )}
      </div>
      <SectionTabs />
      {data.value === null ? <LoadingOrError error={error.value} /> : null}
      {data.value?.length === 0 ? (
        <Empty title="No pools">
          <p>
            A pool starts workers in Slurm, Kubernetes, a cloud or another cluster when tasks are
            waiting. To set one up, select “Add pool”.
          </p>
        </Empty>
      ) : null}
      {data.value?.map((pool) => (
        <Pool key={pool.name} pool={pool} refresh={refresh} />
      ))}
    </main>
  );
}

function Pool({ pool, refresh }: { readonly pool: PoolView; readonly refresh: () => void }) {
  const { name, state, workers, last_failure: failure, wall_time_ms: wallTimeMs } = pool;
  const { isBusy, error, run } = useAction();
  const route = state === 'paused' ? 'POST /pools/:id/resume' : 'POST /pools/:id/pause';
  const shape = [
    plural(pool.cpus, 'CPU'),
    size(pool.memory_bytes),
    ...(pool.gpus > 0 ? [plural(pool.gpus, 'GPU')] : []),
    ...(wallTimeMs === null ? [] : [`a wall time of ${duration(wallTimeMs)}`]),
  ];
  return (
    <section aria-label={`Pool ${name}`}>
      <div class="title second">
        <h2>{name}</h2>
        {isAdmin() && (
          <button
            type="button"
            disabled={isBusy || state === 'removing'}
            onClick={() => void run(() => request(route, { id: name }).then(refresh))}
          >
            {state === 'paused' ? 'Resume' : 'Pause'}
          </button>
        )}
        {isAdmin() && (
          <RemoveButton
            name={name}
            remove={() => request('DELETE /pools/:id', { id: name }).then(refresh)}
          >
            <p>Its workers are stopped, and their tasks are queued again.</p>
          </RemoveButton>
        )}
      </div>
      <ErrorMessage error={error} />
      <p class="muted">
        {pool.trusted ? 'Trusted' : 'Untrusted'} {pool.provider} pool on {sanitise(pool.node)} with{' '}
        {workers.length} of at most {plural(pool.max, 'worker')}. Each has {shape.join(', ')}.
      </p>
      <p>Status: {sanitise(pool.status)}</p>
      {workers.length === 0 ? null : (
        <PlainTable
          label={`Workers of ${name}`}
          rows={workers}
          keyOf={({ id }) => id}
          columns={[
            { title: 'Worker', cell: ({ id }) => id },
            { title: 'State', cell: (worker) => worker.state },
            { title: 'Tasks', cell: (worker) => worker.tasks_running },
            { title: 'Created', cell: (worker) => dateAndTime(worker.created_at) },
          ]}
        />
      )}
      {failure === null ? null : (
        <details class="more" open={pool.failures > 0}>
          <Summary>
            Last failure: {failure.worker} on {dateAndTime(failure.at)}:{' '}
            {escapeInvisible(failure.reason)}
          </Summary>
          <pre tabIndex={0}>{failure.output?.split('\n').map(escapeInvisible).join('\n')}</pre>
        </details>
      )}
    </section>
  );
}

function AddPool({ onClose }: { readonly onClose: () => void }) {
  const name = useSignal('');
  const node = useSignal('');
  const untrusted = useSignal(false);
  const add = () =>
    request('POST /pools', { name: name.value, node: node.value, untrusted: untrusted.value });
  return (
    <Confirm title="Add pool" action="Add" onClose={onClose} onConfirm={add}>
      <TextField label="Name" name="name" value={name} />
      <NodeField
        value={node}
        hint="The owner of this node must first define the pool there, with muster pools add."
      />
      <Checkbox
        label="Untrusted: run only tasks that allow untrusted nodes"
        isOn={untrusted.value}
        onChange={(isOn) => {
          untrusted.value = isOn;
        }}
      />
    </Confirm>
  );
}
