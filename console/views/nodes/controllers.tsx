/** The Controllers page. */

import { useSignal } from '@preact/signals';
import { CircleCheck, TriangleAlert } from 'lucide-preact';
import type { ControllerStateView, ControllersView } from '../../../src/client/client.ts';
import { request } from '../../api/api.ts';
import { isAdmin } from '../../api/identity.ts';
import { useEndpoint } from '../../api/live.ts';
import { Confirm, ConfirmButton, DialogButton, RemoveButton } from '../../components/dialog.tsx';
import { LoadingOrError } from '../../components/feedback.tsx';
import { SelectField, TextField } from '../../components/form.tsx';
import { type PlainColumn, PlainTable } from '../../components/plain-table.tsx';
import { State } from '../../components/state.tsx';
import { count, sanitise } from '../../model/format.ts';
import { SectionTabs } from '../navigation.tsx';
import { useNodesNamed } from './node-list.ts';

function roleOf({ leader, voter }: ControllerStateView): string {
  if (leader) return 'leader';
  return voter ? 'voter' : 'standby';
}

const columns: readonly PlainColumn<ControllerStateView>[] = [
  { title: 'Name', cell: ({ id, name }) => <a href={`/nodes/${id}`}>{sanitise(name)}</a> },
  { title: 'Role', cell: (row) => (row.leader ? <b>{roleOf(row)}</b> : roleOf(row)) },
  { title: 'State', cell: ({ online }) => <State state={online ? 'online' : 'offline'} /> },
  { title: 'Lag (commits)', cell: ({ lag }) => (lag === null ? '–' : count(lag)) },
  { title: 'Version', cell: ({ version }) => sanitise(version ?? '–') },
  { title: 'Address', isLong: true, cell: ({ https }) => sanitise(https) },
];

/** Lists, adds and removes controllers, and transfers the leadership. */
export function Controllers() {
  const { data, error, refresh } = useEndpoint('GET /controllers');
  const view = data.value;
  if (view === null) return <LoadingOrError error={error.value} />;
  return (
    <main class="stacked">
      <div class="title">
        <h1>Nodes</h1>
        {isAdmin() && (
          <DialogButton label="Add controller…" class="primary" onClosed={refresh}>
            {(onClose) => <AddController view={view} onClose={onClose} />}
          </DialogButton>
        )}
      </div>
      <SectionTabs />
      <Summary view={view} />
      <PlainTable
        label="Controllers"
        columns={columns}
        rows={view.controllers}
        keyOf={({ id }) => id}
        actions={(row) =>
          row.leader || !isAdmin() ? null : <Actions controller={row} refresh={refresh} />
        }
      />
    </main>
  );
}

function Summary({ view }: { readonly view: ControllersView }) {
  const { survives_failure: survives, stable_name: host, controllers, warnings } = view;
  const port = controllers
    .find(({ leader }) => leader)
    ?.https.split(':')
    .at(-1);
  const origin = `https://${host}:${port}`;
  return (
    <div class={survives || controllers.length === 1 ? 'box' : 'box warning-edge'}>
      <p role="status">
        {survives ? (
          <span class="ok">
            <CircleCheck aria-hidden="true" /> The cluster survives the loss of any one controller.
          </span>
        ) : (
          <span class="warning">
            <TriangleAlert aria-hidden="true" /> The cluster has no automatic failover.
          </span>
        )}
        {controllers.length === 1 ? ' Add two controllers to enable it.' : null}
      </p>
      {warnings.length === 0 ? null : (
        <ul>
          {warnings.map((warning) => (
            <li key={warning}>{sanitise(warning)}</li>
          ))}
        </ul>
      )}
      {host === null ? null : (
        <p class="muted">
          Sign in at <a href={origin}>{origin}</a> to keep your session when the leader changes.
        </p>
      )}
    </div>
  );
}

function Actions({
  controller: { name },
  refresh,
}: {
  readonly controller: ControllerStateView;
  readonly refresh: () => void;
}) {
  return (
    <>
      <ConfirmButton
        label="Make leader…"
        title={`Make ${sanitise(name)} the leader?`}
        action="Transfer"
        onClosed={refresh}
        onConfirm={() => request('POST /controllers/:id/transfer', { id: name })}
      >
        <p>
          Requests wait for a few seconds, and terminals are disconnected. Running work continues.
        </p>
      </ConfirmButton>{' '}
      <RemoveButton
        name={name}
        remove={() => request('DELETE /controllers/:id', { id: name }).then(refresh)}
      >
        <p>
          The node stays in the cluster as a worker. It deletes its keys and its copy of the state.
        </p>
      </RemoveButton>
    </>
  );
}

function AddController({
  view,
  onClose,
}: {
  readonly view: ControllersView;
  readonly onClose: () => void;
}) {
  const search = useSignal('');
  const found = useNodesNamed(search.value, 'state=online');
  const isPartial = found !== null && found.totals.nodes_online > found.nodes.length;
  const chosen = useSignal('');
  const options = (found?.nodes ?? [])
    .filter(
      ({ id, state, trusted, outbound_only: isOutbound }) =>
        state === 'online' &&
        trusted &&
        !isOutbound &&
        !view.controllers.some((each) => each.id === id),
    )
    .map(({ name }) => [name, sanitise(name)] as const);
  return (
    <Confirm
      title="Add controller"
      action="Add"
      onClose={onClose}
      onConfirm={() => request('POST /controllers', { nodes: [chosen.value] })}
    >
      {isPartial || search.value !== '' ? (
        <TextField
          label="Search by name"
          value={search}
          required={false}
          hint="The list shows only the first matches."
        />
      ) : null}
      <SelectField
        label="Node"
        name="nodes"
        prompt="Choose a trusted node that is online"
        value={chosen}
        options={options}
      />
      <p>
        The node receives the CA key and all secrets, and root on it acts as an admin.
        {view.engine === 'postgres' ? '' : ' It needs etcd.'} Copying the state can take a minute.
      </p>
    </Confirm>
  );
}
