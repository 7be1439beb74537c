/** The tabs of the Nodes page. */
import { segments } from '../../api/location.ts';

const tabs = [
  ['nodes', 'Allocation'],
  ['hardware', 'Hardware'],
  ['compare', 'Compare'],
  ['members', 'Gossip'],
] as const;

export function NodeTabs() {
  return (
    <nav class="tabs" aria-label="Node lists">
      {tabs.map(([page, label]) => (
        <a key={page} href={`/${page}`} aria-current={segments.value[0] === page}>
          {label}
        </a>
      ))}
    </nav>
  );
}
