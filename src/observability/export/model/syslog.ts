/** Formats log records as syslog messages (RFC 5424). */
import { type LogLevel, logLineJson } from '../../../lib/log-line.ts';
import { observabilityLimits } from '../../limits.ts';
import { characterBoundary, type LogRecord } from './log-record.ts';

const facilities = { user: 1, daemon: 3 } as const;
const severities: Readonly<Record<LogLevel, number>> = { error: 3, warn: 4, info: 6, debug: 7 };

/**
 * The daemon's lines are JSON, with the application name `muster`. A service's lines are unchanged. Their
 * application name has a prefix, so that a service cannot pass its output off as another program's log.
 */
export function syslogMessage(record: LogRecord, node: string): Buffer {
  const { time, level, source } = record;
  const priority = facilities[source ? 'user' : 'daemon'] * 8 + severities[level];
  const origin = source
    ? `${headerField(`muster.${source.service}`, 48)} ${headerField(source.taskId, 128)} ${source.stream}`
    : 'muster - -';
  const text = source ? record.message : logLineJson(record);
  const bytes = Buffer.from(`<${priority}>1 ${time} ${headerField(node, 255)} ${origin} - ${text}`);
  return bytes.subarray(0, characterBoundary(bytes, observabilityLimits.syslogMessageBytesMax));
}

function headerField(text: string, lengthMax: number): string {
  return text.replace(/[^!-~]/g, '_').slice(0, lengthMax);
}

/** Frames messages for TCP or TLS by octet counting (RFC 6587, 3.4.1). */
export function octetCounted(messages: readonly Buffer[]): Buffer {
  return Buffer.concat(messages.flatMap((message) => [Buffer.from(`${message.length} `), message]));
}
