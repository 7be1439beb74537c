/** The states of a replication, and the texts with which the CLI and the console state the possible loss. */
import { formatDuration } from '../../../lib/duration.ts';

export const replicationStates = [
  'pending',
  'ok',
  'late',
  'unreachable',
  'failed',
  'held',
] as const;
export type ReplicationState = (typeof replicationStates)[number];

/** The fields of the API's `VolumeReplication` that these texts need. */
interface Described {
  readonly name: string;
  readonly from: string | null;
  readonly to: string | null;
  readonly is_source_online: boolean;
  readonly paths: readonly string[];
  readonly failover: string;
  readonly every_ms: number;
  readonly age_ms: number | null;
  readonly age_ms_max: number;
}

export const roundedDuration = (ms: number): string =>
  formatDuration(Math.max(1, Math.ceil(ms / 1000)) * 1000);

export const failoverWarning =
  'with automatic failover, the services restart once now. They also stop whenever their node has had no controller for 30 seconds, as during a router restart, and then start again by themselves.';

const pathsText = ({ paths }: Described) =>
  paths.length > 0
    ? ` On the other node, volumes stand in for these paths until the application returns: ${paths.join(', ')}.`
    : '';

/** States why a copy is held, and both ways to continue. */
export function holdText(
  name: string,
  { reason, isMissing }: { readonly reason: string; readonly isMissing: boolean },
): string {
  const other = isMissing
    ? 'Replication resumes if the files return'
    : `To keep the current files and set the copy aside, run \`muster volumes replicate ${name} --accept-source\``;
  return `${reason}, so the copy is kept. To continue from the copy, run \`muster volumes promote ${name} --last-copy\`. ${other}`;
}

export function lossText(it: Described): string {
  const step =
    it.failover === 'auto'
      ? `${it.name} then starts on ${it.to}, unless the copy is more than ${roundedDuration(it.age_ms_max)} old.`
      : `To continue on ${it.to}, run \`muster volumes promote ${it.name}\`.`;
  return `If ${it.from} fails, the writes since the last copy are lost: up to ${roundedDuration(it.every_ms)}, plus the time that a copy takes. ${step}${pathsText(it)}`;
}

export function promotionText(it: Described, usesLastCopy: boolean): string {
  const from = it.from ?? 'the removed node';
  const age =
    it.age_ms === null
      ? `There is no complete copy on ${it.to}.`
      : `The copy on ${it.to} is ${roundedDuration(it.age_ms)} old.`;
  if (!usesLastCopy)
    return `${age} The services stop for a final copy, so no writes are lost.${pathsText(it)}`;
  const fence = it.is_source_online
    ? ''
    : ` Make sure that ${from} is switched off, or there will be two writers until it reconnects.`;
  return `${age} All later writes are lost, but the files on ${from} are set aside.${fence}${pathsText(it)}`;
}

export const lossAlertText = (name: string, losses: readonly string[]): string =>
  `${losses.join('. ')}. To end this alert, run \`muster volumes replicate ${name} --acknowledge\``;
