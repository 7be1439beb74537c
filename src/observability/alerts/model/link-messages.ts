/** The message with which the controller has a worker report the controller's own failure. */
import { nullable, type Static, Type } from '../../../lib/schema.ts';
import { defineMessages, SafeCount, text } from '../../../platform/link/model/define-messages.ts';

const setting = text(8192);

const ChannelSettings = Type.Union([
  Type.Object({ kind: Type.Literal('webhook'), url: setting, secret: nullable(setting) }),
  Type.Object({ kind: Type.Literal('ntfy'), url: setting }),
  Type.Object({
    kind: Type.Literal('email'),
    server: setting,
    password: nullable(setting),
    from: setting,
    to: Type.Array(setting),
  }),
]);
/** A channel that works from any machine. The command channel does not, and is never sent. */
export type ChannelSettings = Static<typeof ChannelSettings>;

export const ControllerWatch = Type.Object({
  channels: Type.Array(ChannelSettings, { maxItems: 8 }),
  hold_ms: SafeCount,
  /** The end of the longest silence that matches the alert, in Unix ms, or 0. */
  silenced_until: SafeCount,
});
export type ControllerWatch = Static<typeof ControllerWatch>;

/** The messages by type. */
export const alertMessages = defineMessages({
  /** Makes the node the watcher until its next registration. Null ends that at once. */
  controller_watch: { data: { watch: nullable(ControllerWatch) }, isResentOnRegister: true },
});
