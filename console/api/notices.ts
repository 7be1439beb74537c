import { signal } from '@preact/signals';
import type { EventView } from '../../src/client/client.ts';
import { request } from './api.ts';
import { followStream } from './follow-stream.ts';
import { readSaved, save } from './saved.ts';

const setting = 'notices';
/** Browsers tell only on pages that nobody could have changed on the way. */
export const canTell = 'Notification' in window && window.isSecureContext;

/** Is this browser to say when a task is done that was submitted with `--notify browser`? */
export const isTelling = signal(
  canTell && Notification.permission === 'granted' && readSaved(setting) === 'on',
);

/** Asks the first time. */
export async function switchNotices(): Promise<void> {
  const isWanted = !isTelling.value && (await Notification.requestPermission()) === 'granted';
  save(setting, isWanted ? 'on' : '');
  isTelling.value = isWanted;
}

/** Tells of what comes from now on. Returns how to stop. */
export function tellNotices(): () => void {
  let since: string | undefined;
  return followStream({
    address: async (abort) => {
      since ??= (await request('GET /events', { limit: 1 }, { signal: abort }))[0]?.id;
      return `/stream/events?${new URLSearchParams({ kind: 'cluster', ...(since && { since }) })}`;
    },
    probe: '/stream/events?limit=0',
    listen: (source) =>
      source.addEventListener('event', ({ data }) => {
        // The server's events follow its schema.
        const { id, type, cause } = JSON.parse(String(data)) as EventView;
        since = id;
        if (type === 'cluster.notice') show(cause ?? '', id);
      }),
    // The page itself says that the connection is lost.
    lost: () => {},
    failed: () => {},
  });
}

/** @param id so that of several pages of one browser only one tells */
function show(text: string, id: string): void {
  const notice = new Notification('Muster', { body: text, icon: '/icon.png', tag: id });
  notice.addEventListener('click', () => {
    window.focus();
    window.location.assign('/tasks');
  });
}
