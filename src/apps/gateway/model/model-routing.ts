/** The rules of the model endpoint, which routes OpenAI API requests to services by their `model` field. */
import { Type } from '../../../lib/schema.ts';
import { gatewayLimits } from '../limits.ts';

/** The endpoint's first DNS label, as in `models.local`. No service can have this name. */
export const modelEndpointName = 'models';

/** Covers the names of Hugging Face (`Qwen/Qwen3-8B`) and Ollama (`llama3.2:1b`). */
export const ModelName = Type.String({
  maxLength: 128,
  pattern: '^[A-Za-z0-9][A-Za-z0-9._:/@+-]*$',
});

export const ModelNames = Type.Array(ModelName, {
  maxItems: gatewayLimits.modelsPerServiceMax,
  description: 'models for which the OpenAI-compatible endpoint routes requests to this service',
});

const quote = 0x22;
const backslash = 0x5c;
const space = 0x20;
const colon = 0x3a;
const openBrace = 0x7b;
const closeBrace = 0x7d;
const openBracket = 0x5b;
const closeBracket = 0x5d;
const modelKey = new TextEncoder().encode('model');

/** Fits the key, a colon and a model name in which every character is escaped. */
const memberBytesMax = 1024;
const modelMember = /^"model"\s*:\s*("(?:[^"\\]|\\.)*")/;

/**
 * Returns the string `model` at the top level of a JSON object, or undefined if there is none. The rest of
 * the document is not validated.
 *
 * `JSON.parse` would build every value, and a request of a few megabytes can then take a gigabyte of memory.
 */
export function modelOfJson(body: Uint8Array): string | undefined {
  let depth = 0;
  for (let at = 0; at < body.length; at++) {
    const byte = body[at] ?? 0;
    if (byte === openBrace || byte === openBracket) depth += 1;
    else if (byte === closeBrace || byte === closeBracket) depth -= 1;
    else if (byte === quote) {
      const start = at;
      for (at += 1; at < body.length && body[at] !== quote; at++)
        if (body[at] === backslash) at += 1;
      if (depth !== 1 || !isModelKey(body, start, at)) continue;
      const member = new TextDecoder().decode(body.subarray(start, start + memberBytesMax));
      return parseString(modelMember.exec(member)?.[1] ?? '');
    }
  }
  return undefined;
}

/** Whether the string between the two quotes is `model`, and a colon follows it. */
function isModelKey(body: Uint8Array, start: number, end: number): boolean {
  if (end - start !== modelKey.length + 1) return false;
  if (!modelKey.every((byte, index) => body[start + 1 + index] === byte)) return false;
  return body.subarray(end + 1).find((byte) => byte > space) === colon;
}

function parseString(literal: string): string | undefined {
  try {
    return String(JSON.parse(literal));
  } catch {
    return undefined;
  }
}
