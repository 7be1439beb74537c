/** Desktop notifications for tasks submitted with `--notify browser`. */
import { signal } from '@preact/signals';
import type { EventView } from '../../src/client/client.ts';
import { request } from './api.ts';
import { followStream } from './follow-stream.ts';
import { readPreference, savePreference } from './preferences.ts';

const setting = 'notices';
/** Whether the Notification API is available. It requires a secure context. */
export const canNotify = 'Notification' in window && window.isSecureContext;

/** Whether the user has enabled notifications in this browser. */
export const areNotificationsOn = signal(
  canNotify && Notification.permission === 'granted' && readPreference(setting) === 'on',
);

/** Toggles notifications. The browser prompts for permission the first time. */
export async function toggleNotifications(): Promise<void> {
  const isEnabled =
    !areNotificationsOn.value && (await Notification.requestPermission()) === 'granted';
  savePreference(setting, isEnabled ? 'on' : '');
  areNotificationsOn.value = isEnabled;
}

/**
 * Shows a notification for each future `cluster.notice` event. Returns a function that
 * unsubscribes.
 */
export function subscribeToNotifications(): () => void {
  let since: string | undefined;
  return followStream({
    url: async (abort) => {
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
    // Ignore connection errors here, because the console already shows a banner for them.
    onInterrupted: () => {},
    onFailed: () => {},
  });
}

/**
 * Shows a desktop notification.
 * @param id Event ID, used as the tag so that several open tabs show only one notification.
 */
function show(text: string, id: string): void {
  const notification = new Notification('Muster', { body: text, icon: '/icon.png', tag: id });
  notification.addEventListener('click', () => {
    window.focus();
    window.location.assign('/tasks');
  });
}
