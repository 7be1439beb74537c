/** Desktop notifications for tasks submitted with `--notify browser`. */
import { signal } from '@preact/signals';
import type { EventView } from '../../src/client/client.ts';
import { request } from './api.ts';
import { followStream } from './follow-stream.ts';
import { readSaved, save } from './saved.ts';

const setting = 'notices';
/** Whether the Notification API is available. It requires a secure context. */
export const canTell = 'Notification' in window && window.isSecureContext;

/** Whether the user has enabled notifications in this browser. */
export const isTelling = signal(
  canTell && Notification.permission === 'granted' && readSaved(setting) === 'on',
);

/** Toggles notifications. The browser prompts for permission the first time. */
export async function switchNotices(): Promise<void> {
  const isEnabled = !isTelling.value && (await Notification.requestPermission()) === 'granted';
  save(setting, isEnabled ? 'on' : '');
  isTelling.value = isEnabled;
}

/**
 * Shows a notification for each future `cluster.notice` event. Returns a function that
 * unsubscribes.
 */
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
        // Event payloads follow the API schema.
        const { id, type, cause } = JSON.parse(String(data)) as EventView;
        since = id;
        if (type === 'cluster.notice') show(cause ?? '', id);
      }),
    // The shell already shows a banner when the connection is lost.
    lost: () => {},
    failed: () => {},
  });
}

/** @param id Event ID, used as the tag so that several open tabs show only one notification. */
function show(text: string, id: string): void {
  const notification = new Notification('Muster', { body: text, icon: '/icon.png', tag: id });
  notification.addEventListener('click', () => {
    window.focus();
    window.location.assign('/tasks');
  });
}
