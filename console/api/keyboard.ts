/** Global keyboard shortcuts, and the closing of menus and the detail panel. */
import { signal } from '@preact/signals';
import { listSearch, navigate, segments } from './location.ts';

/** The shortcuts listed in the help dialog. */
export const shortcuts: readonly (readonly [keys: string, meaning: string])[] = [
  ['/', 'Filter the list'],
  ['j  k', 'Next or previous row'],
  ['enter', 'Open row'],
  ['x', 'Select row'],
  ['esc', 'Close details'],
  ['g o', 'Go to Overview'],
  ['g h', 'Go to node hardware'],
  ['g n', 'Go to Nodes'],
  ['g t', 'Go to Tasks'],
  ['g m', 'Go to gossip members'],
  ['g e', 'Go to Events'],
  ['g a', 'Go to Alerts'],
  ['g s', 'Go to Settings'],
  ['`', 'Toggle terminal'],
  ['c', 'Submit a task'],
  ['?', 'Show keyboard shortcuts'],
];

const pathsByKey: Readonly<Record<string, string>> = {
  o: '/overview',
  h: '/hardware',
  n: '/nodes',
  t: '/tasks',
  m: '/members',
  e: '/events',
  a: '/alerts',
  s: '/settings',
};

/** Installs the global keyboard shortcuts. Returns a function that removes them. */
export function listenToKeys(showHelp: () => void): () => void {
  let isAfterG = false;
  const onKey = (event: KeyboardEvent) => {
    if (event.metaKey || event.ctrlKey || event.altKey || isTyping(event.target)) return;
    // Shortcuts are disabled while a dialog is open.
    if (document.querySelector('dialog[open]') !== null) return;
    const path = isAfterG ? pathsByKey[event.key] : undefined;
    isAfterG = event.key === 'g';
    if (path !== undefined) navigate(path);
    else if (event.key === '/') focusOn('#filter');
    else if (event.key === 'j') moveRow(1);
    else if (event.key === 'k') moveRow(-1);
    else if (event.key === 'x') toggleRowSelection();
    else if (event.key === '`') isDrawerOpen.value = !isDrawerOpen.value;
    else if (event.key === 'c')
      navigate(`/tasks/new${segments.value[0] === 'tasks' ? listSearch() : ''}`);
    else if (event.key === '?') showHelp();
    else if (event.key === 'Escape') closePanel();
    else return;
    event.preventDefault();
  };
  document.addEventListener('keydown', onKey);
  return () => document.removeEventListener('keydown', onKey);
}

/**
 * Closes the detail panel, keeps the list's filter, and moves the focus to the row that was open.
 */
export function closePanel(): void {
  const [view, id] = segments.value;
  if (id === undefined || document.querySelector('.panel') === null) return;
  const row = document.querySelector<HTMLElement>('tr[aria-current="true"] [data-row]');
  navigate(`/${view}${listSearch()}`);
  row?.focus();
}

function moveRow(step: number): void {
  const rows = [...document.querySelectorAll<HTMLElement>('[data-row]')];
  const index = rows.findIndex((row) => row === document.activeElement);
  const next = index < 0 ? 0 : Math.min(rows.length - 1, Math.max(0, index + step));
  rows[next]?.focus();
}

/** Toggles the selection of the focused row. */
function toggleRowSelection(): void {
  const row = document.activeElement?.closest('tr');
  row?.querySelector<HTMLInputElement>('.pick')?.click();
}

function focusOn(selector: string): void {
  document.querySelector<HTMLElement>(selector)?.focus();
}

function isTyping(target: EventTarget | null): boolean {
  return (
    (target instanceof HTMLInputElement && target.type !== 'checkbox') ||
    target instanceof HTMLTextAreaElement ||
    (target instanceof Element && target.matches('.code-editor')) ||
    target instanceof HTMLSelectElement
  );
}

/** Whether the terminal drawer is open at the bottom of the page. */
export const isDrawerOpen = signal(false);

/** Makes menus close on an outside click, on a link click and on Escape. Call once at startup. */
export function closeMenus(): void {
  const close = ({ target }: Event) => {
    const inside = target instanceof Element ? target.closest('.menu') : null;
    const isLink = target instanceof Element && target.closest('a') !== null;
    for (const menu of document.querySelectorAll<HTMLDetailsElement>('.menu[open]')) {
      if (menu !== inside || isLink) menu.open = false;
    }
  };
  // Use the capture phase, because a click handler may remove the target from the DOM.
  document.addEventListener('click', close, { capture: true });
  document.addEventListener('keydown', closeWithEscape, { capture: true });
}

function closeWithEscape(event: KeyboardEvent): void {
  const menu = document.querySelector<HTMLDetailsElement>('.menu[open]');
  if (event.key !== 'Escape' || menu === null) return;
  // Stop the event here, or Escape would also close the panel behind the menu.
  event.stopPropagation();
  menu.open = false;
  menu.querySelector('summary')?.focus();
}
