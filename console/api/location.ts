/** Client-side routing: the current URL as signals, and navigation without page loads. */
import { computed, signal } from '@preact/signals';

/** The current URL, such as `/tasks/ID?q=state:running`. */
const url = signal(currentUrl());

/** Returns the browser's URL, after it has redirected the former paths of pages that moved. */
function currentUrl(): URL {
  const current = new URL(window.location.href);
  current.pathname = current.pathname
    .replace(/^\/fleet(?=\/|$)/, '/hardware')
    .replace(/^\/hardware\/(?=.)/, '/nodes/')
    .replace(/^\/settings\/controllers$/, '/controllers');
  if (current.pathname === '/arrays') current.href = new URL('/tasks?q=kind:array', current).href;
  if (current.href !== window.location.href) history.replaceState(null, '', current);
  return current;
}

/** Path segments, such as `['tasks', 'ID']`. The root path maps to `['overview']`. */
export const segments = computed(() => {
  const parts = url.value.pathname.split('/').filter(Boolean).map(decoded);
  return parts.length === 0 ? ['overview'] : parts;
});
export const query = computed(() => url.value.searchParams);

/** Navigates to another URL within the console. */
export function navigate(to: string, { replace = false } = {}): void {
  if (replace) history.replaceState(null, '', to);
  else history.pushState(null, '', to);
  url.value = currentUrl();
}

/** Updates the given query parameters and keeps the others. Null or an empty string removes one. */
export function setQuery(changes: Readonly<Record<string, string | null>>): void {
  navigate(`${url.value.pathname}${search(changes)}`, { replace: true });
}

/** Returns the current query string with `changes` applied, including the leading `?`. */
export function search(changes: Readonly<Record<string, string | null>> = {}): string {
  const next = new URLSearchParams(query.value);
  for (const [name, value] of Object.entries(changes)) {
    if (value === null || value === '') next.delete(name);
    else next.set(name, value);
  }
  return next.size === 0 ? '' : `?${next}`;
}

/** Returns the query string of the list, without the parameters of the panel next to it. */
export function listSearch(changes: Readonly<Record<string, string>> = {}): string {
  return search({ tab: null, attempt: null, pull: null, edit: null, ...changes });
}

/** Handles internal links and the back button without a page load. Call once at startup. */
export function followLinks(): void {
  window.addEventListener('popstate', () => {
    url.value = currentUrl();
  });
  document.addEventListener('click', (event) => {
    if (event.defaultPrevented || event.button !== 0) return;
    if (event.metaKey || event.ctrlKey || event.shiftKey || event.altKey) return;
    const link = event.target instanceof Element ? event.target.closest('a') : null;
    if (link === null || link.origin !== window.location.origin) return;
    if (link.hasAttribute('download') || link.hasAttribute('data-leave')) return;
    event.preventDefault();
    navigate(link.pathname + link.search);
  });
}

function decoded(segment: string): string {
  try {
    return decodeURIComponent(segment);
  } catch {
    return segment;
  }
}
