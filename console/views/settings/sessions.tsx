import type { SessionView } from '../../../src/client/client.ts';
import { isSignedOut, request } from '../../api/api.ts';
import { useEndpoint } from '../../api/live.ts';
import { Asking } from '../../parts/dialog.tsx';
import { Empty, Meanwhile } from '../../parts/notice.tsx';
import { type PlainColumn, PlainTable } from '../../parts/plain-table.tsx';
import { ago, until, visible } from '../../pure/format.ts';
import { browserName } from '../../pure/trust-steps.ts';

const columns: readonly PlainColumn<SessionView>[] = [
  {
    title: 'Who',
    cell: (session) => (
      <>
        <b>{visible(session.name)}</b>{' '}
        {session.is_current ? <span class="ok">● this browser</span> : null}
      </>
    ),
  },
  { title: 'Role', cell: ({ role }) => role },
  { title: 'From', cell: ({ source }) => visible(source) },
  {
    title: 'Browser',
    cell: ({ agent }) => (
      <span title={agent === null ? '' : visible(agent)}>{visible(browserName(agent))}</span>
    ),
  },
  { title: 'Since', cell: (session) => ago(session.created_at, Date.now()) },
  { title: 'Ends', cell: (session) => until(session.expires_at, Date.now()) },
];

/** Browsers that are signed in: an admin sees all, others their own. */
export function Sessions() {
  const { data, error, refresh } = useEndpoint('GET /sessions');
  if (data.value === null) return <Meanwhile error={error.value} />;
  return (
    <section aria-label="Sessions">
      <p class="muted">
        A session lasts 8 hours, or 30 days where the browser is to remember it. One that you do not
        know: end it, and change the password.
      </p>
      <PlainTable
        empty={<Empty title="Nobody is signed in with a browser" />}
        label="Sessions"
        columns={columns}
        rows={data.value}
        keyOf={({ id }) => id}
        actions={({ id, name, agent, source, is_current: isOwn }) => (
          <Asking
            label="Sign out…"
            title={isOwn ? 'Sign out here?' : `Sign ${visible(name)} out there?`}
            action="Sign out"
            onClosed={refresh}
            onConfirm={async () => {
              await request('DELETE /sessions/:id', { id });
              if (isOwn) isSignedOut.value = true;
            }}
          >
            <p>
              {visible(browserName(agent))} at {visible(source)} must sign in again.
            </p>
          </Asking>
        )}
      />
    </section>
  );
}
