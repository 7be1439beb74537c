/** Connects the official OpenAI client to a gateway without resolving its host name. */
import OpenAI from 'openai';

/** @param baseURL The URL of the model endpoint, whose host name is replaced by `address` for connecting. */
export function openAiClient(
  baseURL: string,
  apiKey: string,
  address: string,
  caPem: string,
): OpenAI {
  const { host, hostname } = new URL(baseURL);
  const options = { tls: { ca: caPem, serverName: hostname } };
  return new OpenAI({
    baseURL: baseURL.replace(hostname, address),
    apiKey,
    maxRetries: 0,
    defaultHeaders: { host },
    fetch: (url, init) => fetch(url, { ...init, ...options }),
  });
}
