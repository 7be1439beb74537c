/** The settings of a node's owner that decide where packages come from. */

import { parse } from 'yaml';
import { optional, Type } from '../../../lib/schema.ts';
import { matches } from '../../../lib/validate.ts';
import { defaultChannel, type InstallPlan } from './installation.ts';

export interface CondaSettings {
  /** Conda's name for the node's platform, such as `linux-aarch64`. */
  readonly platform: string;
  /** The URL below which named channels are. Undefined: micromamba's default. */
  readonly channelAlias: string | undefined;
  /** The URL of a mirror of `defaultChannel`, which takes precedence over the alias. */
  readonly mirror: string | undefined;
  /** False, or the path of a CA bundle. */
  readonly sslVerify: string | boolean | undefined;
}

const Urls = Type.Array(Type.String());
const Condarc = Type.Object(
  optional({
    subdir: Type.String({ pattern: '^[\\w-]{1,32}$' }),
    channel_alias: Type.String(),
    channels: Urls,
    custom_channels: Type.Record(Type.String(), Type.String()),
    mirrored_channels: Type.Record(Type.String(), Urls),
    ssl_verify: Type.Union([Type.String(), Type.Boolean()]),
  }),
);

const platforms: Readonly<Record<string, string>> = { x64: 'linux-64', arm64: 'linux-aarch64' };

/**
 * Merges conda's configuration. A file that conda would reject is skipped.
 * @param texts The content of its files, in ascending precedence.
 * @param architecture As in `process.arch`.
 */
export function condaSettingsOf(
  texts: readonly string[],
  env: Readonly<Record<string, string | undefined>>,
  architecture: string,
): CondaSettings {
  const settings = texts.map(parseCondarc).reduce((all, next) => ({ ...all, ...next }), {});
  const { channels = [], custom_channels: custom, mirrored_channels: mirrored } = settings;
  const parent = custom?.[defaultChannel];
  const urls = channels.filter(isUrl).map(withoutFinalSlash);
  const mirror =
    mirrored?.[defaultChannel]?.[0] ??
    (parent && `${withoutFinalSlash(parent)}/${defaultChannel}`) ??
    urls.find((url) => url.endsWith(`/${defaultChannel}`));
  const alias = env['MAMBA_CHANNEL_ALIAS'] ?? env['CONDA_CHANNEL_ALIAS'] ?? settings.channel_alias;
  return {
    platform:
      env['CONDA_SUBDIR'] ?? settings.subdir ?? platforms[architecture] ?? `linux-${architecture}`,
    channelAlias: alias && withoutFinalSlash(alias),
    mirror: mirror && withoutFinalSlash(mirror),
    sslVerify: settings.ssl_verify,
  };
}

function parseCondarc(text: string) {
  try {
    const content: unknown = parse(text, { logLevel: 'error' });
    return matches(Condarc, content) ? content : {};
  } catch {
    return {};
  }
}

export const isUrl = (text: string) => text.includes('://');
export const withoutFinalSlash = (url: string) => url.replace(/\/+$/, '');

/** Removes a user, a password and conda's form of a token from the URLs in a text. */
export function withoutLogin(text: string): string {
  return text.replace(/(?<=:\/\/)[^/@\s]*@/g, '').replace(/\/t\/[\w-]+(?=\/|$)/g, '');
}

/** Returns an installer's only configuration file. It has the channels, because URLs can hold logins. */
export function condarcOf(
  { channelAlias, mirror, sslVerify }: CondaSettings,
  { channels, pythonPin }: Partial<Pick<InstallPlan, 'channels' | 'pythonPin'>> = {},
): string {
  // JSON is a subset of YAML.
  return JSON.stringify({
    channels: channels?.map((name) => (name === defaultChannel ? (mirror ?? name) : name)),
    channel_alias: channelAlias,
    ssl_verify: sslVerify === true ? undefined : sslVerify,
    pinned_packages: pythonPin && [pythonPin],
  });
}
