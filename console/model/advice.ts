/**
 * Rewords the controller's messages, which name flags and commands, with the console's fields and pages.
 * A command that the console cannot replace, such as one that needs root on a node, stays as it is.
 */
import { escapeInvisible } from './format.ts';

/** The label of the control for each flag. */
export const labels = {
  'allow adopt': 'Take over existing services, volumes and secrets',
  'allow storage-change': 'Replace or remove mounts that hold data',
  allow: 'Approved access',
  'allow-untrusted': 'Allow untrusted nodes',
  auth: 'Access',
  chown: 'New owner of the directory',
  copy: 'Keep relative bind mounts in volumes',
  domain: 'Domains',
  exclude: 'Exclude',
  failover: 'Failover',
  from: 'Location',
  'host-key': 'Host key',
  'host-network': 'Use the host network',
  'in-place': 'Restore in place',
  include: 'Include',
  into: 'Into a new volume',
  'isolation sandbox': 'Run in a sandbox, never in Docker or Podman',
  keep: 'Snapshots to keep',
  'keep-last': 'Snapshots to keep',
  'last-copy': 'Take no final copy',
  live: 'Copy live',
  'login-secret': 'Login',
  'max-pause': 'Longest pause',
  network: 'Allow network access',
  'no-auth': 'No sign-in',
  'no-model': 'Models',
  'no-pre-command': 'Pre-backup command',
  node: 'Node',
  'node-directory': 'Directory on the node',
  nodes: 'Nodes',
  on: 'Node',
  'password-secret': 'Password',
  path: 'Only these paths',
  port: 'Port',
  'pre-command': 'Pre-backup command',
  profile: 'Profiles',
  project: 'Project name',
  pull: 'Pull newer images',
  replace: 'Overwrite an existing volume',
  service: 'Service for the command',
  'skip-backup': 'Take no snapshot before an image changes',
  snapshot: 'Date',
  stop: 'Stop the services meanwhile',
  to: 'Destination',
  undo: 'Undo',
  yes: 'Drop settings that the backup lacks',
} as const;

/** Where the console does the work of a command. The first match applies. */
const places: readonly (readonly [command: RegExp, place: string])[] = [
  [/^backup .*--off/, '“Turn off” on the Backups page'],
  [/^(restore|volumes snapshots)/, '“Restore” on the Backups page'],
  [/^(backup|volumes repositories)/, 'the Backups page'],
  [/^volumes (operations|wait|cancel)/, '“Operations” on the Backups page'],
  [/^volumes replicate .*--off/, '“Turn off” on the Volumes page'],
  [/^volumes replicate .*--accept-source/, '“Accept source” on the Volumes page'],
  [/^volumes replicate .*--acknowledge/, '“Acknowledge loss” on the Volumes page'],
  [/^volumes replicate .*--failover/, 'automatic failover on the Volumes page'],
  [/^volumes replicate/, '“Replicate” on the Volumes page'],
  [/^volumes promote .*--last-copy/, '“Promote” without a final copy on the Volumes page'],
  [/^volumes promote/, '“Promote” on the Volumes page'],
  [/^volumes move/, '“Move” on the Volumes page'],
  [/^volumes/, 'the Volumes page'],
  [/^secrets/, 'the Secrets page'],
  [/^shares (list|grant)/, 'the Shares page'],
  [/^nodes invite\b/, '“Add node” on the Nodes page'],
  [/^nodes($| list| show| remove| trust)/, 'the Nodes page'],
  [/^controllers add/, '“Add controller” under Nodes, Controllers'],
  [/^controllers$/, '“Controllers” on the Nodes page'],
  [/^pools show/, '“Pools” on the Nodes page'],
  [/^certificates set/, '“Upload certificate” on the Services page'],
  [/^why/, 'its details and logs'],
  [/^users/, '“Users” on the Settings page'],
  [/^keys/, '“API keys” on the Settings page'],
  [/^(projects )?logs(?! --node)/, '“Logs”'],
  [/^df/, '“Disk space” on the node’s page'],
  [/^exec$/, '“Shell”'],
  [/^(services|stop)/, 'the Services page'],
  [/^policy/, 'the Policies page'],
  [/^tasks cancel/, 'the Tasks page'],
  [/^schedules/, 'the Schedules page'],
  [/^status/, 'the Overview page'],
];

/** Advice that has no control of the same meaning. */
const phrases: readonly (readonly [advice: RegExp, replacement: string])[] = [
  [/pass --isolation container/, `clear “${labels['isolation sandbox']}”`],
  [/remove --isolation container, or |, or use --isolation container/, ''],
  [/run `muster deploy` or `muster apply` with/, 'deploy a Compose file with'],
  [/pass (--per-replica-volumes) to muster .* update/, 'use $1'],
  [/--per-replica-volumes/, 'a Compose file that sets x-muster.per_replica_volumes: true'],
];

/** Words that continue the sentence after a command or a flag. */
const prose =
  '(?:and|or|to|for|with|on|there|if|is|lists|shows|starts|prints|requires|options)(?: |$)';
const word = String.raw`(?!${prose})(?:'[^']*'|[^\s;,()\`]*[^\s;,().\`])`;
const command = String.raw`(?:(?<verb>[Rr]un|[Ss]ee):? )?\`?\bmuster(?<words>(?: ${word})+)\`?`;
const verbs = '[Rr]epeat the command with:?|pass(?:ing)?|add';
const value = `(?!--)${word}(?=$|[;,\n]| to | --)`;
const flag = String.raw`(?:\b(?<use>${verbs}) )?\`?(?<![\w-])--(?<name>${Object.keys(labels).join('|')})(?![\w=-])\`?(?: (?<value>${value}))?`;
const mention = new RegExp(`${command}|${flag}`, 'g');
/** A last alternative with a flag for which the console has no control. */
const cliAlternative = /[;,] or [^;,\n]* --[a-z][^;\n]*$/;
const labelsByFlag = new Map<string, string>(Object.entries(labels));

function reword({ 0: text, groups = {} }: RegExpExecArray): string {
  const { verb, words, use, name = '', value: given } = groups;
  const prefix = (old?: string) => {
    if (old === undefined) return '';
    if (/^see/i.test(old)) return `${old} `;
    return old === 'passing' ? 'using ' : /^[A-Z]/.test(old) ? 'Use ' : 'use ';
  };
  if (words === undefined)
    return `${prefix(use)}“${labelsByFlag.get(name)}”${given && !/^[A-Z]+$/.test(given) ? ` (${given})` : ''}`;
  const place = places.find(([pattern]) => pattern.test(words.trim()))?.[1];
  return place === undefined ? text : prefix(verb) + place;
}

/**
 * Returns a message of the controller for display. It also escapes invisible characters.
 * @param options `keepsFlags` is for a message that quotes a workload, whose flags are not Muster's.
 */
export function advice(original: string, { keepsFlags = false } = {}): string {
  const message = phrases.reduce((text, [old, next]) => text.replace(old, next), original);
  let text = '';
  let end = 0;
  for (const match of message.matchAll(mention)) {
    if (keepsFlags && match.groups?.['name']) continue;
    text += message.slice(end, match.index) + reword(match);
    end = match.index + match[0].length;
  }
  text += message.slice(end);
  if (!keepsFlags) text = text.replace(cliAlternative, '');
  return escapeInvisible(text.replaceAll('repeat the command', 'try again'));
}
