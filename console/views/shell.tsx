/** The application shell: top bar, navigation, routing and the signed-out page. */

import { useSignal } from '@preact/signals';
import { Bell, BellRing, Moon, Sun, TriangleAlert } from 'lucide-preact';
import type { ComponentType } from 'preact';
import { useEffect } from 'preact/hooks';
import type { NodeListTotals, StatusView } from '../../src/client/client.ts';
import { isSignedOut, lostSince, request } from '../api/api.ts';
import { identity } from '../api/identity.ts';
import { isDrawerOpen, listenToKeys, shortcuts } from '../api/keyboard.ts';
import { useEndpoint } from '../api/live.ts';
import { status as liveStatus, useNodeTotals, useStatus } from '../api/live-tables.ts';
import { segments } from '../api/location.ts';
import {
  areNotificationsOn,
  canNotify,
  subscribeToNotifications,
  toggleNotifications,
} from '../api/notifications.ts';
import { clusterHealth, useClusterHealth } from '../api/problems.ts';
import { setIdentity } from '../api/session.ts';
import { isLight, toggleTheme } from '../api/theme.ts';
import { Dialog } from '../components/dialog.tsx';
import { Empty } from '../components/feedback.tsx';
import { lazy } from '../components/lazy.tsx';
import { SignOutButton } from '../components/sign-out.tsx';
import { count, ownerName, percent, plural, sanitise, timeOfDay } from '../model/format.ts';
import { Events } from './cluster/events.tsx';
import { Overview } from './cluster/overview.tsx';
import { Navigation, pageTitle } from './navigation.tsx';
import { Hardware } from './nodes/hardware.tsx';
import { AddNodeDialog } from './nodes/invite.tsx';
import { Nodes } from './nodes/nodes.tsx';
import { Tasks } from './tasks/tasks.tsx';

const Alerts = lazy(async () => (await import('./alerts/alerts.tsx')).Alerts);
const ArrayPage = lazy(async () => (await import('./tasks/array-page.tsx')).ArrayPage);
const NodePage = lazy(async () => (await import('./nodes/node-page.tsx')).NodePage);
const Controllers = lazy(async () => (await import('./nodes/controllers.tsx')).Controllers);
const Schedules = lazy(async () => (await import('./tasks/schedules.tsx')).Schedules);
const Volumes = lazy(async () => (await import('./volumes/volumes.tsx')).Volumes);
const Shares = lazy(async () => (await import('./shares.tsx')).Shares);
const Secrets = lazy(async () => (await import('./services/secrets.tsx')).Secrets);
const Backups = lazy(async () => (await import('./backups.tsx')).Backups);
const CompareNodes = lazy(async () => (await import('./nodes/compare-nodes.tsx')).CompareNodes);
const Members = lazy(async () => (await import('./nodes/members.tsx')).Members);
const Memory = lazy(async () => (await import('./memory.tsx')).Memory);
const Policies = lazy(async () => (await import('./cluster/policies.tsx')).Policies);
const Pools = lazy(async () => (await import('./nodes/pools.tsx')).Pools);
const Projects = lazy(async () => (await import('./projects/projects.tsx')).Projects);
const RequestPage = lazy(async () => (await import('./cluster/request.tsx')).RequestPage);
const Usage = lazy(async () => (await import('./tasks/usage.tsx')).Usage);
const Services = lazy(async () => (await import('./services/services.tsx')).Services);
const Settings = lazy(async () => (await import('./settings/settings.tsx')).Settings);
const Terminal = lazy(async () => (await import('./terminal.tsx')).Terminal);
const TerminalDrawer = lazy(async () => (await import('./terminal.tsx')).TerminalDrawer);
const TrustPage = lazy(async () => (await import('./trust-guide.tsx')).TrustPage);
const GuestPage = lazy(async () => (await import('./settings/settings.tsx')).GuestPage);

/** The layout around every page. */
export function Shell() {
  const isHelpOpen = useSignal(false);
  useEffect(
    () =>
      listenToKeys(() => {
        isHelpOpen.value = true;
      }),
    [],
  );
  const [view = 'overview', id] = segments.value;
  useEffect(() => {
    document.title = `${pageTitle(view)} · Muster`;
  }, [view]);
  if (view === 'trust') return <TrustPage />;
  if (isSignedOut.value) return <SignedOut />;
  if (identity.value?.role === 'guest') return <GuestPage />;
  return (
    <div class={lostSince.value === null ? 'shell' : 'shell stale'}>
      <a class="skip" href="#content" data-leave>
        Skip to content
      </a>
      <header class="top">
        <a class="brand" href="/overview" aria-label="Muster">
          <span class="logo" />
          <span class="wide">Muster</span>
        </a>
        <ClusterSummary isOnOverview={view === 'overview'} />
        <Account />
      </header>
      <Navigation
        page={view}
        onShortcuts={() => {
          isHelpOpen.value = true;
        }}
      />
      <ConnectionBanner />
      <div id="content" class={id === undefined ? 'content' : 'content has-panel'}>
        <View view={view} id={id} />
      </div>
      {isDrawerOpen.value && view !== 'terminal' ? <TerminalDrawer /> : null}
      <AddNodeDialog />
      {isHelpOpen.value ? (
        <Help
          onClose={() => {
            isHelpOpen.value = false;
          }}
        />
      ) : null}
    </div>
  );
}

/** The pages that have no detail panel, by the first segment of their path. */
const plainPages = new Map<string, ComponentType>([
  ['overview', Overview],
  ['hardware', Hardware],
  ['schedules', Schedules],
  ['volumes', Volumes],
  ['shares', Shares],
  ['secrets', Secrets],
  ['backups', Backups],
  ['controllers', Controllers],
  ['events', Events],
  ['alerts', Alerts],
  ['memory', Memory],
  ['terminal', Terminal],
  ['usage', Usage],
  ['pools', Pools],
  ['policies', Policies],
  ['members', Members],
  ['compare', CompareNodes],
]);

function View({ view, id }: { readonly view: string; readonly id: string | undefined }) {
  const Page = plainPages.get(view);
  if (Page !== undefined) return <Page />;
  switch (view) {
    case 'nodes':
      return id === undefined ? <Nodes /> : <NodePage key={id} id={id} />;
    case 'arrays':
      return <ArrayPage key={id} id={id ?? ''} />;
    case 'tasks':
      return <Tasks taskId={id} />;
    case 'requests':
      return <RequestPage id={id} />;
    case 'services':
      return <Services name={id} />;
    case 'projects':
      return <Projects name={id} />;
    case 'settings':
      return <Settings part={id} />;
    default:
      return (
        <main>
          <Empty title="Page not found">
            <a href="/overview">Go to Overview</a>
          </Empty>
        </main>
      );
  }
}

function Help({ onClose }: { readonly onClose: () => void }) {
  return (
    <Dialog title="Keyboard shortcuts" done="Close" onClose={onClose}>
      <dl class="facts">
        {shortcuts.map(([keys, description]) => (
          <div key={keys}>
            <dt>
              <kbd>{keys}</kbd>
            </dt>
            <dd>{description}</dd>
          </div>
        ))}
      </dl>
      <p>
        <a href="/docs/" data-leave>
          Documentation and API reference
        </a>
      </p>
    </Dialog>
  );
}

/** A banner that shows when the connection was lost and which data is stale. */
function ConnectionBanner() {
  const nodes = useNodeTotals();
  if (lostSince.value === null) return null;
  const since = timeOfDay(lostSince.value);
  const knownBy = nodes?.knownBy ?? null;
  return (
    <div class="lost" role="alert">
      <TriangleAlert aria-hidden="true" />{' '}
      {knownBy === null
        ? `Connection lost at ${since}. Showing the last known data. Reconnecting…`
        : `Controller unreachable since ${since}. Nodes are shown as seen by ${sanitise(knownBy)}; ` +
          'other data may be out of date. Reconnecting…'}
    </div>
  );
}

/** The page for users who are not signed in. */
function SignedOut() {
  useEffect(() => {
    // Check the session whenever this tab becomes visible, because users often sign in from another
    // tab. A successful request clears `isSignedOut`.
    const checkSession = () =>
      void (document.hidden || request('GET /session', {}).catch(() => undefined));
    document.addEventListener('visibilitychange', checkSession);
    return () => document.removeEventListener('visibilitychange', checkSession);
  }, []);
  return (
    <main class="signed-out">
      <h1 class="brand">
        <span class="logo" />
        Muster
      </h1>
      <p>You are not signed in, or your session has expired.</p>
      <p>
        <a
          class="button"
          href={`/signin?next=${encodeURIComponent(location.pathname + location.search)}`}
          data-leave
        >
          Sign in with a password
        </a>
      </p>
      <p>
        Without a password, run this command in a terminal:
        <pre>muster console</pre>
      </p>
      <p class="muted">
        Seeing a certificate warning? <a href="/trust">Trust the cluster’s certificate</a>.
      </p>
    </main>
  );
}

/** The cluster summary in the top bar. Each figure links to the corresponding list. */
function ClusterSummary({ isOnOverview }: { readonly isOnOverview: boolean }) {
  useStatus();
  useClusterHealth(isOnOverview);
  const status = liveStatus.value;
  const nodes = useNodeTotals();
  if (nodes === null && status === null)
    return <div class="cluster-summary muted">Connecting…</div>;
  return (
    <div class="cluster-summary" role="group" aria-label="Cluster summary">
      {status === null ? null : <b class="cluster wide">{sanitise(status.cluster.name)}</b>}
      {nodes === null ? null : <NodeSummary totals={nodes.totals} />}
      {status === null ? null : <TaskSummary status={status} />}
      <ProblemCount />
    </div>
  );
}

function NodeSummary({ totals }: { readonly totals: NodeListTotals }) {
  const { nodes, nodes_online: online, gpus, vram_bytes: vram } = totals;
  const vramPercent = vram === 0 ? null : (100 * totals.vram_used_bytes) / vram;
  const areAllOnline = online === nodes;
  return (
    <>
      <a
        href={areAllOnline ? '/nodes' : '/nodes?q=-state%3Donline'}
        class={areAllOnline ? '' : 'warning'}
      >
        {areAllOnline ? null : <TriangleAlert aria-hidden="true" />}{' '}
        <b>
          {count(online)} of {count(nodes)}
        </b>{' '}
        {nodes === 1 ? 'node' : 'nodes'}
        <span class="wide"> online</span>
      </a>
      {gpus === 0 ? null : (
        <a href="/hardware" class="wide">
          <b>{plural(gpus, 'GPU')}</b>, {percent(vramPercent)} VRAM
        </a>
      )}
    </>
  );
}

function TaskSummary({ status: { jobs } }: { readonly status: StatusView }) {
  const { running, waiting } = jobs;
  return (
    <>
      <a href="/tasks?q=state:active">
        <b>{plural(running, 'task')}</b>
        <span class="wide"> running</span>
      </a>
      {waiting === 0 ? null : (
        <a href="/tasks?q=state:waiting" class="wide">
          <b>{count(waiting)}</b> waiting
        </a>
      )}
    </>
  );
}

/** Counts the entries of "Needs attention" on the overview. */
function ProblemCount() {
  const { problems = [], hiddenNodes = 0 } = clusterHealth.value ?? {};
  if (problems.length + hiddenNodes === 0) return null;
  return (
    <a href="/overview" class={problems.some(({ isSevere }) => isSevere) ? 'danger' : 'warning'}>
      <TriangleAlert aria-hidden="true" /> <b>{plural(problems.length + hiddenNodes, 'problem')}</b>
    </a>
  );
}

const sessionRefreshMs = 15_000;

/** The signed-in user and role, the notification and theme toggles, and the sign-out button. */
function Account() {
  const session = useEndpoint('GET /session', {}, sessionRefreshMs).data.value;
  useEffect(() => {
    if (session) setIdentity(session);
  }, [session]);
  useEffect(
    () => (areNotificationsOn.value ? subscribeToNotifications() : undefined),
    [areNotificationsOn.value],
  );
  if (identity.value === null) return null;
  const { actor, user, role } = identity.value;
  return (
    <div class="account">
      <span class="wide">
        {sanitise(user ?? ownerName(actor))} <span class="muted">{role}</span>
      </span>
      {canNotify ? (
        <button
          type="button"
          title="Show a notification when a task that requests one finishes"
          aria-label="Task notifications"
          aria-pressed={areNotificationsOn.value}
          onClick={() => void toggleNotifications()}
        >
          {areNotificationsOn.value ? <BellRing aria-hidden="true" /> : <Bell aria-hidden="true" />}
        </button>
      ) : null}
      <button
        type="button"
        title={isLight.value ? 'Dark theme' : 'Light theme'}
        aria-label={isLight.value ? 'Switch to dark theme' : 'Switch to light theme'}
        onClick={toggleTheme}
      >
        {isLight.value ? <Moon aria-hidden="true" /> : <Sun aria-hidden="true" />}
      </button>
      <SignOutButton class="wide" />
    </div>
  );
}
