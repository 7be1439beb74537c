import { useSignal } from '@preact/signals';
import type { ActiveJoinCodeView, JoinCodeView } from '../../../src/client/client.ts';
import { request } from '../../api/api.ts';
import { useEndpoint } from '../../api/live.ts';
import { Asking, Confirm, Dialog, Opener } from '../../parts/dialog.tsx';
import { Choice } from '../../parts/form.tsx';
import { Empty, Meanwhile } from '../../parts/notice.tsx';
import { type PlainColumn, PlainTable } from '../../parts/plain-table.tsx';
import { QrCode } from '../../parts/take-along.tsx';
import { ago, until } from '../../pure/format.ts';
import { JoinCommands } from '../invite.tsx';
import { type LocalRoleOption, localRoleOptions } from './role-text.ts';

const columns: readonly PlainColumn<ActiveJoinCodeView>[] = [
  { title: 'Code', cell: ({ id }) => <code>{id}</code> },
  { title: 'Roles', cell: ({ roles }) => roles.join(', ') },
  { title: 'Its users are', cell: ({ local_role: role }) => (role === 'none' ? 'nobody' : role) },
  { title: 'Made', cell: (code) => ago(code.created_at, Date.now()) },
  { title: 'Ends', cell: (code) => until(code.expires_at, Date.now()) },
];

/** Codes that still let a machine in, and how to make one. */
export function JoinCodes() {
  const { data, error, refresh } = useEndpoint('GET /join/codes');
  if (data.value === null) return <Meanwhile error={error.value} />;
  return (
    <section aria-label="Join codes">
      <p class="muted">
        A code lets one machine in without a question. Without one, a machine on this network types{' '}
        <code>muster join</code>, and is let in under <a href="/nodes">Nodes</a>.
      </p>
      <div class="buttons">
        <Opener label="Make a join code" class="primary" onClosed={refresh}>
          {(onClose) => <NewJoinCode onClose={onClose} />}
        </Opener>
      </div>
      <PlainTable
        empty={<Empty title="No code is open" />}
        label="Join codes"
        columns={columns}
        rows={data.value}
        keyOf={({ id }) => id}
        actions={({ id }) => (
          <Asking
            label="End it…"
            class="dangerous"
            title={`End the join code ${id}?`}
            action="End it"
            onClosed={refresh}
            onConfirm={() => request('DELETE /join/codes/:id', { id })}
          >
            <p>Nobody joins with it any more. Machines that have joined stay.</p>
          </Asking>
        )}
      />
    </section>
  );
}

const lives = [
  ['10', '10 minutes'],
  ['60', 'an hour'],
  ['1440', 'a day'],
] as const;
const kinds = [
  ['both', 'runs tasks and lends memory'],
  ['worker', 'runs tasks'],
  ['memory', 'lends memory'],
] as const;
const rolesOf = { both: ['worker', 'memory'], worker: ['worker'], memory: ['memory'] } as const;

/** Asks for whom a new code is, makes it, and shows it. */
function NewJoinCode({ onClose }: { readonly onClose: () => void }) {
  const life = useSignal<(typeof lives)[number][0]>('10');
  const kind = useSignal<(typeof kinds)[number][0]>('both');
  const localRole = useSignal<LocalRoleOption>('submitter');
  const created = useSignal<JoinCodeView | null>(null);
  if (created.value !== null) {
    return (
      <Dialog title="Let one machine in" done="Done" onClose={onClose}>
        <JoinCommands code={created.value} />
        <p class="muted">
          Or scan the first with a phone, and paste it into Termux. It is shown this once, and ends{' '}
          {until(created.value.expires_at, Date.now())}.
        </p>
        <QrCode text={created.value.install_command} label="The command as a QR code" />
      </Dialog>
    );
  }
  return (
    <Confirm
      title="Make a join code"
      action="Make it"
      cancel="Cancel"
      onClose={() => (created.value === null ? onClose() : undefined)}
      onConfirm={async () => {
        const wanted = {
          ttl_ms: Number(life.value) * 60_000,
          roles: rolesOf[kind.value],
          local_role: localRole.value,
        };
        created.value = await request('POST /join/codes', wanted);
      }}
    >
      <Choice label="The machine that joins" value={kind} options={kinds} />
      <Choice label="People at its command line may" value={localRole} options={localRoleOptions} />
      <Choice label="The code is good for" value={life} options={lives} />
    </Confirm>
  );
}
