/** The Settings page, with its account, certificate authority and audit log tabs. */

import { useSignal } from '@preact/signals';
import { CircleX } from 'lucide-preact';
import type { ComponentType } from 'preact';
import type { AuditView } from '../../../src/client/client.ts';
import { isAdmin } from '../../api/identity.ts';
import { useEndpoint } from '../../api/live.ts';
import { DialogButton } from '../../components/dialog.tsx';
import { Empty, ErrorMessage, LoadingOrError } from '../../components/feedback.tsx';
import { PropertyList } from '../../components/panel.tsx';
import { type PlainColumn, PlainTable } from '../../components/plain-table.tsx';
import { SignOutButton } from '../../components/sign-out.tsx';
import {
  ago,
  dateAndTime,
  escapeInvisible,
  ownerName,
  sanitise,
  until,
} from '../../model/format.ts';
import { TrustGuide } from '../trust-guide.tsx';
import { InviteUser } from './invitations.tsx';
import { JoinCodes } from './join-codes.tsx';
import { Keys } from './keys.tsx';
import { Sessions } from './sessions.tsx';
import { SetPassword, Users } from './users.tsx';

const tabs: readonly (readonly [key: string, label: string, part: ComponentType])[] = [
  ['account', 'Account', AccountSettings],
  ['users', 'Users', Users],
  ['keys', 'API keys', Keys],
  ['sessions', 'Sessions', Sessions],
  ['join', 'Join codes', JoinCodes],
  ['certificate', 'Certificate authority', CaSettings],
  ['audit', 'Audit log', AuditLog],
];

const adminTabs: ReadonlySet<string> = new Set(['users', 'keys', 'join', 'audit']);

/** Shows the settings tab that the URL names. */
export function Settings({ part = 'account' }: { readonly part: string | undefined }) {
  const Tab = tabs.find(([key]) => key === part)?.[2];
  return (
    <main>
      <div class="title">
        <h1>Settings</h1>
      </div>
      <nav class="tabs wrap" aria-label="Settings">
        {tabs
          .filter(([key]) => isAdmin() || !adminTabs.has(key))
          .map(([key, label]) => (
            <a key={key} href={`/settings/${key}`} aria-current={part === key}>
              {label}
            </a>
          ))}
      </nav>
      {Tab === undefined ? <Empty title="Page not found" /> : <Tab key={part} />}
    </main>
  );
}

/** The only page of a guest. */
export function GuestPage() {
  return (
    <main class="signed-out">
      <h1>You are signed in as a guest</h1>
      <p>A guest can open services that require a sign-in, but has no access to the cluster.</p>
      <AccountSettings />
    </main>
  );
}

/** The signed-in user and the current session. */
function AccountSettings() {
  const { data, error } = useEndpoint('GET /session');
  const isDialogOpen = useSignal(false);
  const identity = data.value;
  if (identity === null) return <LoadingOrError error={error.value} />;
  const { session } = identity;
  // Names such as `alice@nas` are operating system accounts, whose passwords Muster does not
  // manage.
  const hasPassword = identity.actor === `user:${identity.user}` && !identity.actor.includes('@');
  return (
    <section aria-label="Account">
      <PropertyList
        facts={[
          ['Name', sanitise(identity.user ?? ownerName(identity.actor))],
          ['Role', identity.role ?? 'none'],
          ['Signed in', session === null ? '–' : ago(session.created_at, Date.now())],
          ['Session expires', session === null ? '–' : until(session.expires_at, Date.now())],
        ]}
      />
      {identity.user === null ? (
        <p class="muted">
          You signed in with a sign-in link, which is not tied to a user account. Admins can create
          accounts under <a href="/settings/users">Users</a>.
        </p>
      ) : null}
      <div class="buttons">
        {!hasPassword ? null : (
          <button type="button" onClick={() => (isDialogOpen.value = true)}>
            Change password…
          </button>
        )}
        <DialogButton label="Add a device">
          {(onClose) => (
            <InviteUser title="Add a device" user={identity.user ?? ''} onClose={onClose} />
          )}
        </DialogButton>
        <SignOutButton />
      </div>
      {isDialogOpen.value && identity.user !== null ? (
        <SetPassword name={identity.user} isOwn onClose={() => (isDialogOpen.value = false)} />
      ) : null}
    </section>
  );
}

/** The CA status and the trust guide. The guide is also served at `/trust` without sign-in. */
function CaSettings() {
  return (
    <section aria-label="Certificate authority">
      <p class="muted">
        These instructions are also available without signing in at <a href="/trust">/trust</a>.
      </p>
      <CaStatus />
      <TrustGuide />
    </section>
  );
}

/** The progress of a CA rotation, if any, and the remaining steps. */
function CaStatus() {
  const { data, error } = useEndpoint('GET /ca');
  const ca = data.value;
  if (ca === null) return <ErrorMessage error={error.value} />;
  const migrated = ca.nodes_total - ca.nodes_pending.length;
  const pendingNodes = ca.nodes_pending
    .map(({ name, state }) => `${sanitise(name)} (${state})`)
    .join(', ');
  return (
    <div class="guide box">
      <p role="status">
        {ca.until === null ? (
          'The cluster has one active certificate authority (CA).'
        ) : (
          <>
            The certificate authority (CA) was rotated. Trust in the previous CA ends{' '}
            <time dateTime={ca.until}>{until(ca.until, Date.now())}</time>.
          </>
        )}{' '}
        {migrated} of {ca.nodes_total} nodes use the current CA
        {pendingNodes === '' ? '.' : `; pending: ${pendingNodes}.`}
      </p>
      {ca.next_steps.length === 0 ? null : (
        <ul>
          {ca.next_steps.map((line) => (
            <li key={line}>{escapeInvisible(line)}</li>
          ))}
        </ul>
      )}
      <p class="muted">
        Admins can rotate the CA without downtime by running <code>muster ca regen</code>.
      </p>
    </div>
  );
}

const linesMax = 100;

const columns: readonly PlainColumn<AuditView>[] = [
  {
    title: 'Time',
    cell: ({ at }) => <time title={dateAndTime(at)}>{ago(at, Date.now())}</time>,
  },
  { title: 'Actor', cell: ({ actor }) => <b>{ownerName(actor)}</b> },
  { title: 'Action', cell: ({ action }) => sanitise(action) },
  { title: 'Target', isLong: true, cell: ({ subject }) => sanitise(subject) },
  { title: 'Source', cell: ({ source }) => sanitise(source) },
  {
    title: 'Request',
    cell: ({ request_id: id }) => (id === null ? '–' : <a href={`/requests/${id}`}>{id}</a>),
  },
  {
    title: 'Result',
    isLong: true,
    cell: ({ result, details }) => (
      // Use a single element, because on a phone the cell is a flex row that would spread its
      // children.
      <span>
        {result === 'ok' ? (
          'ok'
        ) : (
          <span class="danger">
            <CircleX aria-hidden="true" /> {result}
          </span>
        )}{' '}
        <span class="muted">{details === null ? '' : sanitise(details)}</span>
      </span>
    ),
  },
];

/** The audit log. It requires the admin role. */
export function AuditLog() {
  const { data, error } = useEndpoint('GET /audit', { page_size: linesMax });
  const lines = data.value?.items ?? null;
  if (lines === null) return <LoadingOrError error={error.value} />;
  return (
    <section aria-label="Audit log">
      <p class="muted">
        The last {linesMax} entries, newest first. For the full log, run <code>muster audit</code>
      </p>
      <PlainTable
        empty={<Empty title="No audit log entries" />}
        label="Audit log"
        columns={columns}
        rows={lines}
        keyOf={(line) => String(lines.length - lines.indexOf(line))}
      />
    </section>
  );
}
