/** Builds the directory that sandboxes see as /etc, from generated files and a copy of the host's. */
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { hostname } from 'node:os';
import { basename, join } from 'node:path';
import { clusterCaPath } from '../../../domain/tasks/mount-points.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import { renderHosts } from '../../model/hosts-file.ts';
import type { PackagedEtc } from './packaged-etc.ts';
import { type CopyRules, updatePublicCopy } from './public-copy.ts';
import { sandboxUid, sandboxUser } from './system-view.ts';

export interface EtcSettings {
  readonly isRoot: boolean;
  readonly isLent: boolean;
  /** Set for the copy that the work of non-admins sees. It has none of the machine's own settings. */
  readonly packaged?: Pick<PackagedEtc, 'includes' | 'stamp'> | undefined;
  /** The setting `worker.etc_entries`. */
  readonly listed?: readonly string[] | undefined;
  /** Absolute paths to omit. */
  readonly hiddenDirectories: readonly string[];
  /** Absolute paths that workloads write to. They are omitted too, unless programs need them. */
  readonly workloadDirectories?: readonly string[];
}

const anyOf = (patterns: string) => new RegExp(`^(${patterns.trim().split(/\s+/).join('|')})(/|$)`);

/** What every node shows. Programs need these entries, which reveal nothing about the host's owner. */
const programEntries = anyOf(String.raw`
  alternatives ld\.so\.cache localtime timezone os-release debian_version mime\.types protocols services
  magic locale\.alias static host\.conf gai\.conf ssl pki ca-certificates crypto-policies
  fonts OpenCL vulkan glvnd python[\d.]* java[\w.-]* perl R julia php matplotlibrc
  texmf papersize ghostscript groff ImageMagick-\d+ chromium\.d maven$ maven/(m2\.conf|logging)`);

/** Modules, MPI and Apptainer. A lent machine omits them. */
const siteEntries = anyOf(String.raw`
  environment-modules modulefiles lmod openmpi[\w.-]* mpich[\w.-]* libibverbs\.d apptainer singularity
  profile\.d$ profile\.d/(modules|lmod|z00_lmod|00-modulepath)\.c?sh`);

/** The profiles of shells, which often set passwords. */
const profileEntries = anyOf(String.raw`
  profile profile\.d bash\.bashrc bashrc csh\.cshrc csh\.login zsh`);

/**
 * What no node shows: Muster's own files, the history of etckeeper, and two entries that would break
 * programs. A preloaded library may be invisible, and ssh rejects includes that root does not appear to own.
 */
const omittedEntries = anyOf(String.raw`.*muster.* \.git ld\.so\.preload ssh/ssh_config\.d`);

/** Marks the directory of an application, which holds its passwords and data. */
const composeFile = /^(docker-)?compose\.ya?ml$/;

/** Debian's /etc/profile resets PATH, from which the commands of a task or a job must not disappear. */
const profile = `_muster_path=\${MUSTER_SLURM_BIN:-$PATH}
if [ -r /etc/profile.node ]; then . /etc/profile.node; else
  for _muster_file in /etc/profile.d/*.sh; do if [ -r "$_muster_file" ]; then . "$_muster_file"; fi; done
fi
case $PATH: in "$_muster_path":*) ;; *) PATH=$_muster_path:$PATH ;; esac
unset _muster_path _muster_file
`;

/** The empty files are mount points. */
const generatedFiles = () => ({
  passwd: `root:x:0:0:root:/:/usr/sbin/nologin\n${sandboxUser}:x:${sandboxUid}:${sandboxUid}:muster:/work:/bin/sh\nnobody:x:65534:65534:nobody:/work:/bin/sh\n`,
  group: `root:x:0:\n${sandboxUser}:x:${sandboxUid}:\nnogroup:x:65534:\n`,
  hosts: renderHosts(hostname(), []),
  'nsswitch.conf': 'passwd: files\ngroup: files\nhosts: files dns\n',
  profile,
  'resolv.conf': '',
  [basename(clusterCaPath)]: '',
});

/** Writes the generated files in place, because the attempts of an earlier daemon have mounts on them. */
export function createEtc(directory: string): void {
  mkdirSync(directory, { recursive: true });
  for (const [name, text] of Object.entries(generatedFiles())) {
    const path = join(directory, name);
    if (!existsSync(path) || readFileSync(path, 'utf8') !== text) writeFileSync(path, text);
  }
}

/**
 * Returns a function that copies the host's changes to a directory from `createEtc`. It compares the two only
 * if the host's files or the settings have changed, because that costs more than the rest of a short task.
 */
export function etcUpdater(directory: string, clock: Pick<Clock, 'wallNow'>, source = '/etc') {
  let last: { readonly rules: string; isCurrent(): boolean } | undefined;
  return (settings: EtcSettings): void => {
    const rules = JSON.stringify({ ...settings, packaged: settings.packaged?.stamp });
    if (last?.rules === rules && last.isCurrent()) return;
    // An update that throws leaves the copy in an unknown state.
    last = undefined;
    const copyRules = copyRulesOf(settings, source);
    last = { rules, isCurrent: updatePublicCopy(source, directory, copyRules, clock.wallNow()) };
  };
}

function copyRulesOf(
  {
    isRoot,
    isLent,
    packaged,
    listed = [],
    hiddenDirectories,
    workloadDirectories = [],
  }: EtcSettings,
  source: string,
): CopyRules {
  const entries = listed.map((entry) => `${entry.replace(/^\/etc\//, '').replace(/\/$/, '')}/`);
  // The directories around a listed entry are needed too.
  const isListed = (path: string) =>
    entries.some((entry) => `${path}/`.startsWith(entry) || entry.startsWith(`${path}/`));
  const isOwnShown = (path: string) =>
    packaged ? packaged.includes(path) : isRoot || profileEntries.test(path);
  const isShown = (path: string) =>
    programEntries.test(path) ||
    (!isLent &&
      (siteEntries.test(path) || isListed(path) || isOwnShown(path)) &&
      !workloadDirectories.includes(`${source}/${path}`));
  return {
    includes: (path) =>
      isShown(path) &&
      !omittedEntries.test(path) &&
      !hiddenDirectories.includes(`${source}/${path}`),
    isPrivate: (names) => names.some((name) => composeFile.test(name)),
    reserved: Object.keys(generatedFiles()),
    renamed: new Map([['profile', 'profile.node']]),
  };
}
