/** The version of this program. */
import manifest from '../../package.json' with { type: 'json' };
import { commitLabel } from './system/source-commit.ts';

/** The version in package.json, which names the release and its files. */
export const releaseVersion: string = manifest.version;

const label = commitLabel(releaseVersion);

/**
 * Identifies this build. Unless its commit has the tag of the release, the version ends with the time and
 * the hash of that commit, as in `0.1.0+20270102165535.215f5709b`.
 */
export const version: string = label === null ? releaseVersion : `${releaseVersion}+${label}`;

// The field is absent until `npm run set-repository` has added it.
const { repository } = manifest as { readonly repository?: { readonly url: string } };

/** The URL under which the files of this release are published, or null without a repository address. */
export const releaseUrl: string | null = repository
  ? `${repository.url}/releases/download/v${releaseVersion}`
  : null;
