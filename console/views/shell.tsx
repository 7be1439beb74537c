import { signal, useSignal } from '@preact/signals';
import type { ComponentType } from 'preact';
import { useEffect } from 'preact/hooks';
import type { LiveGpuView, StatusView } from '../../src/client/client.ts';
import { ApiError, call, isSignedOut, lostSince, request } from '../api/api.ts';
import { isDrawerOpen, listenToKeys, shortcuts } from '../api/keyboard.ts';
import { type LiveFleet, status as liveStatus, useFleet, useStatus } from '../api/live-tables.ts';
import { segments } from '../api/location.ts';
import { canTell, isTelling, switchNotices, tellNotices } from '../api/notices.ts';
import { isLight, switchTheme } from '../api/theme.ts';
import { Dialog } from '../parts/dialog.tsx';
import { Empty, Loading, Problem } from '../parts/notice.tsx';
import { count, percent, person, plural, visible } from '../pure/format.ts';
import { Alerts } from './alerts.tsx';
import { Events } from './events.tsx';
import { Fleet } from './fleet.tsx';
import { Nodes } from './nodes.tsx';
import { Tasks } from './tasks.tsx';

const places = [
  ['fleet', '▦', 'Fleet'],
  ['nodes', '⬡', 'Nodes'],
  ['tasks', '≡', 'Tasks'],
  ['services', '◎', 'Services'],
  ['memory', '▤', 'Memory'],
  ['terminal', '❯', 'Terminal'],
  ['events', '◷', 'Events'],
  ['alerts', '△', 'Alerts'],
  ['settings', '⚙', 'Settings'],
] as const;

const Members = later(async () => (await import('./members.tsx')).Members);
const Memory = later(async () => (await import('./memory.tsx')).Memory);
const Services = later(async () => (await import('./services.tsx')).Services);
const Settings = later(async () => (await import('./settings.tsx')).Settings);
const Terminal = later(async () => (await import('./terminal.tsx')).Terminal);
const TerminalDrawer = later(async () => (await import('./terminal.tsx')).TerminalDrawer);
const TrustPage = later(async () => (await import('./trust/trust-guide.tsx')).TrustPage);

/** Pages that have no place of their own in the rail, with the place they belong to. */
const besides: Readonly<Record<string, readonly [title: string, place: string]>> = {
  members: ['Members', 'nodes'],
  trust: ['Trust this cluster', 'settings'],
};

/** What is around every page. */
export function Shell() {
  const isHelpOpen = useSignal(false);
  useEffect(
    () =>
      listenToKeys(() => {
        isHelpOpen.value = true;
      }),
    [],
  );
  const [view = 'fleet', id] = segments.value;
  useEffect(() => {
    const name = places.find(([key]) => key === view)?.[2] ?? besides[view]?.[0] ?? 'Console';
    document.title = `${name} · Muster`;
  }, [view]);
  if (view === 'trust') return <TrustPage />;
  if (isSignedOut.value) return <SignedOut />;
  return (
    <div class={lostSince.value === null ? 'shell' : 'shell stale'}>
      <a class="skip" href="#content" data-leave>
        Skip to the content
      </a>
      <header class="top">
        <FleetLine />
        <Account />
      </header>
      <nav class="rail" aria-label="Main">
        {places.map(([key, sign, label]) => (
          <a
            key={key}
            href={`/${key}`}
            class={key === 'memory' ? 'wide' : ''}
            aria-current={(besides[view]?.[1] ?? view) === key ? 'page' : undefined}
          >
            <span aria-hidden="true">{sign}</span>
            {label}
          </a>
        ))}
        <button
          type="button"
          onClick={() => {
            isHelpOpen.value = true;
          }}
        >
          <span aria-hidden="true">?</span>
          Shortcuts
        </button>
      </nav>
      <Lost />
      <div id="content" class={id === undefined ? 'content' : 'content has-panel'}>
        <View view={view} id={id} />
      </div>
      {isDrawerOpen.value && view !== 'terminal' ? <TerminalDrawer /> : null}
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

function View({ view, id }: { readonly view: string; readonly id: string | undefined }) {
  switch (view) {
    case 'fleet':
      return <Fleet nodeId={id} />;
    case 'nodes':
      return <Nodes nodeId={id} />;
    case 'tasks':
      return <Tasks taskId={id} />;
    case 'events':
      return <Events />;
    case 'alerts':
      return <Alerts />;
    case 'services':
      return <Services name={id} />;
    case 'memory':
      return <Memory />;
    case 'terminal':
      return <Terminal />;
    case 'members':
      return <Members />;
    case 'settings':
      return <Settings part={id} />;
    default:
      return (
        <main>
          <Empty title="There is nothing here">
            <a href="/fleet">To the fleet</a>
          </Empty>
        </main>
      );
  }
}

function Help({ onClose }: { readonly onClose: () => void }) {
  return (
    <Dialog title="Shortcuts" done="Close" onClose={onClose}>
      <dl class="facts">
        {shortcuts.map(([keys, meaning]) => (
          <div key={keys}>
            <dt>
              <kbd>{keys}</kbd>
            </dt>
            <dd>{meaning}</dd>
          </div>
        ))}
      </dl>
      <p>
        <a href="/docs" data-leave>
          The API
        </a>
      </p>
    </Dialog>
  );
}

/** Says since when nothing has come from the cluster, and what is shown meanwhile. */
function Lost() {
  const { fleet } = useFleet();
  if (lostSince.value === null) return null;
  const since = new Date(lostSince.value).toLocaleTimeString();
  const knownBy = fleet?.knownBy ?? null;
  return (
    <div class="lost" role="alert">
      {knownBy === null
        ? `▲ Connection lost at ${since}; these are the last values. Trying again.`
        : `▲ No controller answers since ${since}. The machines are shown as ${visible(knownBy)} ` +
          'knows them itself; everything else is as it was. Trying again.'}
    </div>
  );
}

/** Shown to who is not signed in. */
function SignedOut() {
  useEffect(() => {
    // Whoever signs in does so in another tab, as often as not. An answer ends this page by itself.
    const look = () => void (document.hidden || request('GET /session', {}).catch(() => undefined));
    document.addEventListener('visibilitychange', look);
    return () => document.removeEventListener('visibilitychange', look);
  }, []);
  return (
    <main class="signed-out">
      <h1>Muster</h1>
      <p>You are not signed in, or your session is over.</p>
      <p>
        Type this on a machine of the cluster, and open the link that it shows:
        <pre>muster signin-link</pre>
      </p>
      <p>
        <a
          class="button"
          href={`/signin?next=${encodeURIComponent(location.pathname + location.search)}`}
          data-leave
        >
          Sign in with a password
        </a>
      </p>
      <p class="muted">
        Does the browser warn of this page? <a href="/trust">Trust the cluster’s certificate</a>.
      </p>
    </main>
  );
}

/** Are all machines here, is there room, what runs: each part leads to the list behind it. */
function FleetLine() {
  useStatus();
  const status = liveStatus.value;
  const { fleet } = useFleet();
  if (fleet === null && status === null) return <div class="fleet-line muted">Connecting…</div>;
  return (
    <div class="fleet-line" aria-label="The cluster at a glance">
      {status === null ? null : <b class="cluster wide">{visible(status.cluster.name)}</b>}
      {fleet === null ? null : <Machines fleet={fleet} />}
      {status === null ? null : <Work status={status} />}
    </div>
  );
}

function Machines({ fleet: { nodes, gpus } }: { readonly fleet: LiveFleet }) {
  const online = nodes.filter(({ state }) => state === 'online').length;
  const isWhole = online === nodes.length;
  return (
    <>
      <a href={isWhole ? '/nodes' : '/nodes?q=-state%3Donline'} class={isWhole ? '' : 'warning'}>
        {isWhole ? '' : '▲ '}
        <b>
          {count(online)} of {count(nodes.length)}
        </b>{' '}
        nodes<span class="wide"> online</span>
      </a>
      {gpus.length === 0 ? null : (
        <a href="/fleet" class="wide">
          <b>{plural(gpus.length, 'GPU')}</b>, {percent(memoryShare(gpus))} VRAM
        </a>
      )}
    </>
  );
}

function Work({ status: { tasks, alerts, store } }: { readonly status: StatusView }) {
  const waiting = tasks.queued + tasks.pending;
  return (
    <>
      <a href="/tasks?q=state:active">
        <b>{plural(tasks.running + tasks.assigned, 'task')}</b>
        <span class="wide"> running</span>
      </a>
      {waiting === 0 ? null : (
        <a href="/tasks?q=state:waiting">
          <b>{count(waiting)}</b> queued
        </a>
      )}
      {alerts.open === 0 ? null : (
        <a href="/alerts" class="danger">
          ▲ <b>{plural(alerts.open, 'alert')}</b>
        </a>
      )}
      {store.healthy ? null : (
        <span class="danger">✗ {visible(store.message ?? 'the store cannot be written')}</span>
      )}
    </>
  );
}

/** Of the GPUs that tell it. */
function memoryShare(gpus: readonly LiveGpuView[]): number | null {
  let used = 0;
  let total = 0;
  for (const gpu of gpus) {
    if (gpu.memory_used_bytes === null || gpu.memory_total_bytes === null) continue;
    used += gpu.memory_used_bytes;
    total += gpu.memory_total_bytes;
  }
  return total === 0 ? null : (100 * used) / total;
}

/** Who is signed in: `/session` of the API. */
interface Who {
  readonly actor: string;
  readonly user?: string | null;
  readonly role: string | null;
}

/** Who is signed in, with what rights, and the way out. */
function Account() {
  const who = useSignal<Who | null>(null);
  useEffect(() => {
    const life = new AbortController();
    request('GET /session', {}, { signal: life.signal })
      .then((answer) => {
        who.value = answer;
      })
      // An older controller cannot tell; everything else works.
      .catch(() => undefined);
    return () => life.abort();
  }, []);
  useEffect(() => (isTelling.value ? tellNotices() : undefined), [isTelling.value]);
  if (who.value === null) return null;
  const { actor, user, role } = who.value;
  const signOut = async () => {
    await call('DELETE', '/session').catch(() => undefined);
    isSignedOut.value = true;
  };
  return (
    <div class="account">
      <span class="wide">
        {visible(user ?? person(actor))} <span class="muted">{role}</span>
      </span>
      {canTell ? (
        <button
          type="button"
          title="Say here when a task is done that was run with --notify browser"
          aria-label="Say when tasks are done"
          aria-pressed={isTelling.value}
          onClick={() => void switchNotices()}
        >
          <span aria-hidden="true">{isTelling.value ? '◉' : '○'}</span>
        </button>
      ) : null}
      <button
        type="button"
        title={isLight.value ? 'Dark' : 'Light'}
        aria-label={isLight.value ? 'Make it dark' : 'Make it light'}
        onClick={switchTheme}
      >
        <span aria-hidden="true">{isLight.value ? '☾' : '☀'}</span>
      </button>
      <button type="button" class="wide" onClick={() => void signOut()}>
        Sign out
      </button>
    </div>
  );
}

/** Likely the console was replaced by a newer one, whose files have other names. */
const notLoaded = new ApiError({
  error_code: 'UNAVAILABLE',
  message: 'this page could not be loaded',
  details: 'the connection was lost, or the console has been upgraded',
  suggestion: 'load the console again',
});

/** A page that is loaded when it is first opened: what is rarely used costs the first load nothing. */
function later<Props extends object>(
  load: () => Promise<ComponentType<Props>>,
): ComponentType<Props> {
  const page = signal<ComponentType<Props> | null>(null);
  const isFailed = signal(false);
  return function Later(props: Props) {
    useEffect(() => {
      if (page.value !== null) return;
      isFailed.value = false;
      load().then(
        (loaded) => {
          page.value = loaded;
        },
        () => {
          isFailed.value = true;
        },
      );
    }, []);
    const Page = page.value;
    if (Page !== null) return <Page {...props} />;
    return isFailed.value ? <Problem error={notLoaded} /> : <Loading />;
  };
}
