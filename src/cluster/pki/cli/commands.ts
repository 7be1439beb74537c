import { durationOption, group, leaf, type MusterCommand, type Run } from '../../../cli/command.ts';
import { caOverlapMsMax, caOverlapMsMin } from '../model/ca-rotation.ts';

const fileFlag = '--file <file>';
const fileAbout = 'a PEM file instead of the CA of the node here; - for stdin';

/** The cluster's certificate authority: `ca`. */
export function define(program: MusterCommand, run: Run): void {
  const actions = () => import('./actions.ts');
  const ca = group(program, 'ca', 'the certificate authority of the cluster');

  leaf(
    ca,
    'show',
    'show the CA: name, fingerprint, what trusts it, and how it stands with replacing it',
    [
      ['muster ca show', 'to compare the fingerprint'],
      ['muster ca show --pem > ca.pem', 'the certificate itself, which is no secret'],
    ],
  )
    .option('--pem', 'print only the certificate')
    .option(fileFlag, fileAbout)
    .action(run(async () => (await actions()).showAuthority));

  leaf(ca, 'regen', 'replace the CA while the cluster runs; asks first', [
    [
      'muster ca regen',
      'nothing stops, and who knows only the old CA has 30 days to learn the new one',
    ],
    ['muster ca regen --overlap 7d', 'less time'],
    ['muster ca regen --compromised', 'its key was stolen: the old CA counts for nothing any more'],
  ])
    .addOption(
      durationOption('--overlap <duration>', 'how long the old CA stays trusted (default: 30d)', {
        minMs: caOverlapMsMin,
        maxMs: caOverlapMsMax,
      }).conflicts('compromised'),
    )
    .option('--compromised', 'the key was stolen: nodes that are away have to join again')
    .option('--yes', 'do not ask')
    .action(run(async () => (await actions()).replaceAuthority));

  leaf(ca, 'retire', 'trust the old CA no longer, before its time is over; asks first', [
    ['muster ca retire', 'once `muster ca show` has nothing left to do'],
  ])
    .option('--yes', 'do not ask')
    .action(run(async () => (await actions()).retireAuthorities));

  leaf(ca, 'trust', 'let browsers and programs of this machine trust the CA; asks first', [
    ['sudo muster ca trust', 'the whole machine'],
    ['muster ca trust', 'Firefox and Chromium of this user'],
    ['muster ca trust --remove', 'undo it'],
  ])
    .option('--remove', 'trust it no longer')
    .option(fileFlag, fileAbout)
    .option('--yes', 'do not ask')
    .action(run(async () => (await actions()).trustAuthority));
}
