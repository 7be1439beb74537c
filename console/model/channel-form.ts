/** The fields of the dialog that adds a notification channel, and the request that they make. */
import type { InputOf } from '../../src/client/client.ts';
import { splitWords } from '../../src/lib/command-text.ts';
import type { ChannelKind } from '../../src/observability/alerts/model/channel.ts';

export const emptyChannel = {
  url: '',
  secret: '',
  to: '',
  from: '',
  server: '',
  user: '',
  password: '',
  command: '',
};
const concealed = { type: 'password', autocomplete: 'new-password', required: false } as const;

/** The properties of each kind's text fields. */
export const fieldsOfKind = {
  ntfy: [
    {
      name: 'url',
      label: 'Topic URL',
      placeholder: 'https://ntfy.sh/a-hard-to-guess-topic',
      hint: 'Subscribe to the same topic in the ntfy app.',
    },
  ],
  email: [
    { name: 'to', label: 'Recipients', placeholder: 'me@example.org, you@example.org' },
    { name: 'server', label: 'SMTP server', placeholder: 'mail.example.org:587' },
    { name: 'user', label: 'SMTP user (optional)', required: false },
    { name: 'password', label: 'SMTP password (optional)', ...concealed },
    { name: 'from', label: 'Sender (optional)', required: false },
  ],
  webhook: [
    { name: 'url', label: 'Webhook URL', placeholder: 'https://hooks.example.org/abc' },
    { name: 'secret', label: 'Signing secret (optional)', ...concealed },
  ],
  command: [
    {
      name: 'command',
      label: 'Command',
      placeholder: '/usr/local/bin/notify',
      hint: 'Runs without a shell, and receives each notification as JSON on standard input.',
    },
  ],
} as const;

function valueOf(field: keyof typeof emptyChannel, text: string) {
  if (field === 'to') return text.split(/[\s,;]+/).filter(Boolean);
  if (field === 'command') return splitWords(text) ?? [];
  return field === 'password' || field === 'secret' ? text : text.trim();
}

/** Omits the fields that are empty, or that belong to another kind. */
export function channelOf(
  kind: ChannelKind,
  form: typeof emptyChannel,
): InputOf<'POST /alerts/channels'> {
  const filled = fieldsOfKind[kind].map(({ name }) => name).filter((name) => form[name] !== '');
  return { ...Object.fromEntries(filled.map((name) => [name, valueOf(name, form[name])])), kind };
}
