/** The main navigation: a sidebar on wide screens, and a tab bar with a menu on phones. */
import { useSignal } from '@preact/signals';
import {
  Activity,
  Archive,
  BookOpen,
  Boxes,
  ChartColumn,
  Globe,
  HardDrive,
  Keyboard,
  KeyRound,
  LayoutDashboard,
  ListChecks,
  type LucideIcon,
  MemoryStick,
  Menu,
  Server,
  Settings,
  Share2,
  ShieldCheck,
  SquareTerminal,
  TriangleAlert,
} from 'lucide-preact';
import { segments } from '../api/location.ts';

type Entry = readonly [page: string, label: string, icon: LucideIcon];

const groups: readonly (readonly [title: string, entries: readonly Entry[]])[] = [
  ['', [['overview', 'Overview', LayoutDashboard]]],
  [
    'Workloads',
    [
      ['projects', 'Projects', Boxes],
      ['services', 'Services', Globe],
      ['tasks', 'Tasks', ListChecks],
    ],
  ],
  [
    'Data',
    [
      ['volumes', 'Volumes', HardDrive],
      ['shares', 'Shares', Share2],
      ['secrets', 'Secrets', KeyRound],
      ['backups', 'Backups', Archive],
    ],
  ],
  [
    'Infrastructure',
    [
      ['nodes', 'Nodes', Server],
      ['memory', 'Memory', MemoryStick],
    ],
  ],
  [
    'Monitoring',
    [
      ['alerts', 'Alerts', TriangleAlert],
      ['events', 'Events', Activity],
      ['usage', 'Usage', ChartColumn],
    ],
  ],
  [
    'Administration',
    [
      ['policies', 'Policies', ShieldCheck],
      ['terminal', 'Terminal', SquareTerminal],
      ['settings', 'Settings', Settings],
    ],
  ],
];

/** Pages without a navigation entry: their title, and the entry that is highlighted for them. */
const secondaryPages = new Map<string, readonly [title: string, parent: string]>([
  ['hardware', ['Hardware', 'nodes']],
  ['compare', ['Compare nodes', 'nodes']],
  ['members', ['Members', 'nodes']],
  ['pools', ['Pools', 'nodes']],
  ['controllers', ['Controllers', 'nodes']],
  ['arrays', ['Job array', 'tasks']],
  ['schedules', ['Schedules', 'tasks']],
  ['requests', ['Request logs', 'events']],
  ['trust', ['Trust this cluster', 'settings']],
]);

/** The pages in the tab bar of a phone. The others are under "More". */
const tabBarPages = new Set(['overview', 'projects', 'services', 'tasks', 'nodes']);

/** Returns the title of the page whose path starts with the segment `page`. */
export function pageTitle(page: string): string {
  const entry = groups.flatMap(([, entries]) => entries).find(([key]) => key === page);
  return entry?.[1] ?? secondaryPages.get(page)?.[0] ?? 'Console';
}

/** The pages under Nodes, with the labels of their tabs. */
const nodeTabs = {
  nodes: 'Allocation',
  hardware: 'Hardware',
  compare: 'Compare',
  pools: 'Pools',
  controllers: 'Controllers',
  members: 'Gossip',
};

/** The tabs of the pages under Nodes. */
export function SectionTabs() {
  const [current = ''] = segments.value;
  return (
    <nav class="tabs" aria-label="Section">
      {Object.entries(nodeTabs).map(([page, label]) => (
        <a key={page} href={`/${page}`} aria-current={page === current}>
          {label}
        </a>
      ))}
    </nav>
  );
}

export function Navigation({
  page,
  onShortcuts,
}: {
  readonly page: string;
  readonly onShortcuts: () => void;
}) {
  const isExpanded = useSignal(false);
  const current = secondaryPages.get(page)?.[1] ?? page;
  const collapse = () => {
    isExpanded.value = false;
  };
  return (
    <nav class={isExpanded.value ? 'rail expanded' : 'rail'} aria-label="Main">
      {groups.map(([title, entries]) => (
        <div key={title} class="rail-group">
          {title === '' ? null : <p>{title}</p>}
          {entries.map(([key, label, Icon]) => (
            <a
              key={key}
              href={`/${key}`}
              class={tabBarPages.has(key) ? 'in-tab-bar' : ''}
              aria-current={current === key ? 'page' : undefined}
              onClick={collapse}
            >
              <Icon aria-hidden="true" />
              {label}
            </a>
          ))}
        </div>
      ))}
      <div class="rail-group rail-end">
        <a href="/docs/" data-leave>
          <BookOpen aria-hidden="true" />
          Help
        </a>
        <button type="button" class="wide" onClick={onShortcuts}>
          <Keyboard aria-hidden="true" />
          Shortcuts
        </button>
        <button
          type="button"
          class="rail-more in-tab-bar"
          aria-expanded={isExpanded.value}
          onClick={() => {
            isExpanded.value = !isExpanded.value;
          }}
        >
          <Menu aria-hidden="true" />
          {isExpanded.value ? 'Less' : 'More'}
        </button>
      </div>
    </nav>
  );
}
