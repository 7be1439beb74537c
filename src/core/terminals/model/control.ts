/** The control messages of the terminal protocol. */

import { taskLimits } from '../../../domain/tasks/limits.ts';
import { type ErrorCode, errorMeanings, MusterError } from '../../../lib/errors.ts';
import { limits } from '../../../lib/limits.ts';

/**
 * A control message, sent as JSON in a text frame. Binary frames carry the terminal's input and
 * output.
 */
export type TerminalControl =
  /** To the terminal: the new window size, in characters. */
  | { readonly type: 'resize'; readonly columns: number; readonly rows: number }
  /** To a command with pipes: the end of its stdin. */
  | { readonly type: 'eof' }
  /** From the terminal: the command's exit status. This is the final message. */
  | { readonly type: 'exit'; readonly exit_code: number | null; readonly signal: string | null }
  /** From the terminal: it failed to open or was closed. This is the final message. */
  | {
      readonly type: 'error';
      readonly error_code: ErrorCode;
      readonly message: string;
      readonly details: string | null;
      readonly suggestion: string | null;
    };

const textMax = 4096;

/** The final message of a terminal. */
export type TerminalEnd = Extract<TerminalControl, { type: 'exit' | 'error' }>;
type ErrorControl = Extract<TerminalControl, { type: 'error' }>;

export function errorControl(error: MusterError): ErrorControl {
  const { code, message, details = null, suggestion = null } = error;
  return { type: 'error', error_code: code, message, details, suggestion };
}

export function errorOfControl(control: ErrorControl): MusterError {
  const { error_code: code, message, details, suggestion } = control;
  return new MusterError(code, message, {
    details: details ?? undefined,
    suggestion: suggestion ?? undefined,
  });
}

/** Whether the value is a valid number of columns or rows. */
export function isTerminalLength(value: unknown): value is number {
  return (
    Number.isInteger(value) &&
    Number(value) >= 1 &&
    Number(value) <= taskLimits.terminalDimensionMax
  );
}

/** Parses an untrusted text frame. Returns null if it is not a valid control message. */
export function parseControl(text: string): TerminalControl | null {
  if (text.length > 4 * textMax) return null;
  const value = parseObject(text);
  if (value === null) return null;
  const { type } = value;
  if (type === 'eof') return { type };
  if (type === 'resize') {
    const { columns, rows } = value;
    return isTerminalLength(columns) && isTerminalLength(rows) ? { type, columns, rows } : null;
  }
  if (type === 'exit')
    return { type, exit_code: exitCodeOf(value['exit_code']), signal: textOf(value['signal']) };
  if (type !== 'error') return null;
  const code = textOf(value['error_code']) ?? '';
  return {
    type,
    // Every own key of `errorMeanings` is an ErrorCode.
    error_code: Object.hasOwn(errorMeanings, code) ? (code as ErrorCode) : 'INTERNAL',
    message: textOf(value['message']) ?? 'the terminal was closed',
    details: textOf(value['details']),
    suggestion: textOf(value['suggestion']),
  };
}

function exitCodeOf(value: unknown): number | null {
  return Number.isInteger(value) && Number(value) >= 0 && Number(value) <= 255
    ? Number(value)
    : null;
}

function textOf(value: unknown): string | null {
  return typeof value === 'string' ? value.slice(0, textMax) : null;
}

function parseObject(text: string): Readonly<Record<string, unknown>> | null {
  try {
    const value: unknown = JSON.parse(text);
    // The caller validates each field.
    return typeof value === 'object' && value !== null ? (value as Record<string, unknown>) : null;
  } catch {
    return null;
  }
}

/** Splits data into binary messages that are within the size limit. */
export function* messagesOf(bytes: Uint8Array): Generator<Uint8Array> {
  const sizeBytes = limits.terminalMessageBytesMax >> 2;
  for (let at = 0; at < bytes.length; at += sizeBytes) yield bytes.subarray(at, at + sizeBytes);
}

/** The text message that signals EOF in one direction of a forwarded connection. */
export const endOfBytes = 'end';

/** The text message that confirms a forwarded connection, if the client has requested that. */
export const connectedMessage = 'connected';
