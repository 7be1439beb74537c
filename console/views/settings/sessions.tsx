/** The Sessions tab of the Settings page. */
import { CircleDot } from 'lucide-preact';
import type { SessionView } from '../../../src/client/client.ts';
import { isSignedOut, request } from '../../api/api.ts';
import { useEndpoint } from '../../api/live.ts';
import { ConfirmButton } from '../../components/dialog.tsx';
import { Empty, LoadingOrError } from '../../components/feedback.tsx';
import { type PlainColumn, PlainTable } from '../../components/plain-table.tsx';
import { ago, sanitise, until } from '../../model/format.ts';
import { browserName } from '../../model/trust-steps.ts';

const columns: readonly PlainColumn<SessionView>[] = [
  {
    title: 'User',
    cell: (session) => (
      <>
        <b>{sanitise(session.user)}</b>{' '}
        {session.is_current ? (
          <span class="ok">
            <CircleDot aria-hidden="true" /> this browser
          </span>
        ) : null}
      </>
    ),
  },
  { title: 'Role', cell: ({ role }) => role },
  { title: 'Source', cell: ({ source }) => sanitise(source) },
  {
    title: 'Browser',
    cell: ({ agent }) => (
      <span title={agent === null ? '' : sanitise(agent)}>{sanitise(browserName(agent))}</span>
    ),
  },
  { title: 'Signed in', cell: (session) => ago(session.created_at, Date.now()) },
  { title: 'Expires', cell: (session) => until(session.expires_at, Date.now()) },
];

/** Lists browser sessions. Admins see all sessions; other users see only their own. */
export function Sessions() {
  const { data, error, refresh } = useEndpoint('GET /sessions');
  if (data.value === null) return <LoadingOrError error={error.value} />;
  return (
    <section aria-label="Sessions">
      <p class="muted">
        Sessions last 8 hours, or 30 days if the user chose to stay signed in. If you do not
        recognise a session, sign it out and change the password.
      </p>
      <PlainTable
        empty={<Empty title="No active sessions" />}
        label="Sessions"
        columns={columns}
        rows={data.value}
        keyOf={({ id }) => id}
        actions={({ id, user, agent, source, is_current: isCurrent }) => (
          <ConfirmButton
            label="Sign out…"
            title={isCurrent ? 'Sign out of this browser?' : `Sign out ${sanitise(user)}?`}
            action="Sign out"
            onClosed={refresh}
            onConfirm={async () => {
              await request('DELETE /sessions/:id', { id });
              if (isCurrent) isSignedOut.value = true;
            }}
          >
            <p>
              {sanitise(browserName(agent))} at {sanitise(source)} will need to sign in again.
            </p>
          </ConfirmButton>
        )}
      />
    </section>
  );
}
