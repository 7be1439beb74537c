import { useSignal } from '@preact/signals';
import type { ComponentType } from 'preact';
import type { AuditView } from '../../src/client/client.ts';
import { call, isSignedOut } from '../api/api.ts';
import { useEndpoint } from '../api/live.ts';
import { Empty, Meanwhile, Problem } from '../parts/notice.tsx';
import { Facts } from '../parts/panel.tsx';
import { type PlainColumn, PlainTable } from '../parts/plain-table.tsx';
import { ago, person, until, visible, writtenOut } from '../pure/format.ts';
import { JoinCodes } from './settings/join-codes.tsx';
import { Keys } from './settings/keys.tsx';
import { Sessions } from './settings/sessions.tsx';
import { SetPassword, Users } from './settings/users.tsx';
import { TrustGuide } from './trust/trust-guide.tsx';

const parts: readonly (readonly [key: string, label: string, part: ComponentType])[] = [
  ['account', 'Your account', AccountSettings],
  ['users', 'Users', Users],
  ['keys', 'API keys', Keys],
  ['sessions', 'Sessions', Sessions],
  ['join', 'Join codes', JoinCodes],
  ['certificate', 'Certificate', AuthoritySettings],
  ['audit', 'Audit log', AuditLog],
];

/** Who may do what, and what lets people, programs and machines in. */
export function Settings({ part = 'account' }: { readonly part: string | undefined }) {
  const Part = parts.find(([key]) => key === part)?.[2];
  return (
    <main>
      <div class="title">
        <h1>Settings</h1>
      </div>
      <nav class="tabs wrap" aria-label="Settings">
        {parts.map(([key, label]) => (
          <a key={key} href={`/settings/${key}`} aria-current={part === key}>
            {label}
          </a>
        ))}
      </nav>
      {Part === undefined ? <Empty title="There is no such setting" /> : <Part key={part} />}
    </main>
  );
}

/** Who is signed in here, and for how long. */
function AccountSettings() {
  const { data, error } = useEndpoint('GET /session');
  const isAsked = useSignal(false);
  const who = data.value;
  if (who === null) return <Meanwhile error={error.value} />;
  const signOut = async () => {
    await call('DELETE', '/session').catch(() => undefined);
    isSignedOut.value = true;
  };
  const { session } = who;
  // `alice@nas` is an account of a machine, which keeps its password.
  const hasPassword = who.user !== null && !who.user.includes('@');
  return (
    <section aria-label="Your account">
      <Facts
        facts={[
          ['Name', visible(who.user ?? person(who.actor))],
          ['Role', who.role ?? 'none'],
          ['Signed in', session === null ? '–' : ago(session.created_at, Date.now())],
          ['Until', session === null ? '–' : until(session.expires_at, Date.now())],
        ]}
      />
      {who.user === null ? (
        <p class="muted">
          You came with a sign-in link, which has no account behind it. An admin makes accounts
          under <a href="/settings/users">Users</a>.
        </p>
      ) : null}
      <div class="buttons">
        {!hasPassword ? null : (
          <button type="button" onClick={() => (isAsked.value = true)}>
            Change the password…
          </button>
        )}
        <button type="button" onClick={() => void signOut()}>
          Sign out
        </button>
      </div>
      {isAsked.value && who.user !== null ? (
        <SetPassword name={who.user} isOwn onClose={() => (isAsked.value = false)} />
      ) : null}
    </section>
  );
}

/** The certificate of the cluster; the same stands at `/trust`, for who is not signed in. */
function AuthoritySettings() {
  return (
    <section aria-label="Certificate">
      <p class="muted">
        The same page is at <a href="/trust">/trust</a> for devices on which nobody is signed in.
      </p>
      <AuthorityStanding />
      <TrustGuide />
    </section>
  );
}

/** Whether one CA replaces another just now, who has moved to it, and what is left to do. */
function AuthorityStanding() {
  const { data, error } = useEndpoint('GET /ca');
  const ca = data.value;
  if (ca === null) return <Problem error={error.value} />;
  const moved = ca.nodes_total - ca.nodes_pending.length;
  const behind = ca.nodes_pending
    .map(({ name, state }) => `${visible(name)} (${state})`)
    .join(', ');
  return (
    <div class="guide box">
      <p role="status">
        {ca.until === null ? (
          'One certificate authority signs, and no other is trusted.'
        ) : (
          <>
            The certificate authority was replaced. The one before stays trusted and ends{' '}
            <time dateTime={ca.until}>{until(ca.until, Date.now())}</time>.
          </>
        )}{' '}
        {moved} of {ca.nodes_total} nodes use it{behind === '' ? '.' : `; not yet: ${behind}.`}
      </p>
      {ca.next_steps.length === 0 ? null : (
        <ul>
          {ca.next_steps.map((line) => (
            <li key={line}>{writtenOut(line)}</li>
          ))}
        </ul>
      )}
      <p class="muted">
        Admins replace it with <code>muster ca regen</code>, without stopping any work.
      </p>
    </div>
  );
}

const linesMax = 100;

const columns: readonly PlainColumn<AuditView>[] = [
  {
    title: 'When',
    cell: ({ at }) => <time title={new Date(at).toLocaleString()}>{ago(at, Date.now())}</time>,
  },
  { title: 'Who', cell: ({ actor }) => <b>{visible(person(actor))}</b> },
  { title: 'Did', cell: ({ action }) => visible(action) },
  { title: 'To', cell: ({ subject }) => visible(subject) },
  { title: 'From', cell: ({ source }) => visible(source) },
  {
    title: 'Result',
    cell: ({ result, details }) => (
      // One thing: on a phone, its parts would stand side by side.
      <span>
        {result === 'ok' ? 'ok' : <span class="danger">✗ {result}</span>}{' '}
        <span class="muted">{details === null ? '' : visible(details)}</span>
      </span>
    ),
  },
];

/** Who has changed what, for admins. */
export function AuditLog() {
  const { data, error } = useEndpoint('GET /audit', { page_size: linesMax });
  const lines = data.value?.items ?? null;
  if (lines === null) return <Meanwhile error={error.value} />;
  return (
    <section aria-label="Audit log">
      <p class="muted">
        The last {linesMax} changes, the newest first. All of them: <code>muster audit</code>
      </p>
      <PlainTable
        empty={<Empty title="Nobody has changed anything yet" />}
        label="Audit log"
        columns={columns}
        rows={lines}
        keyOf={(line) => String(lines.length - lines.indexOf(line))}
      />
    </section>
  );
}
