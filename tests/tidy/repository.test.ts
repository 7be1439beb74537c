import assert from 'node:assert/strict';
import { test } from 'node:test';
import { boundedServers } from './bounded-servers.ts';
import { casts } from './casts.ts';
import { changelog } from './changelog.ts';
import { checkedPeers } from './checked-peers.ts';
import { committedSeeds } from './committed-seeds.ts';
import { docComments } from './doc-comments.ts';
import { droppedPromises } from './dropped-promises.ts';
import { generatedDocs } from './generated-docs.ts';
import { importRules } from './import-rules.ts';
import { lateAwaits } from './late-awaits.ts';
import { lockFile } from './lock-file.ts';
import { rootEntries } from './root-entries.ts';
import { type Finding, repositoryFiles, type SourceFile } from './source.ts';
import { fileModes, leaks, leftoverMarks, lineLength } from './text-files.ts';
import { timedTests } from './timed-tests.ts';
import { untrustedFiles, untrustedTrees } from './untrusted-files.ts';
import { shownTimes, wallClock } from './wall-clock.ts';

type Rule = (files: readonly SourceFile[]) => readonly Finding[] | Promise<readonly Finding[]>;

/** The house rules, each by the sentence that it keeps true. */
const rules: Readonly<Record<string, Rule>> = {
  'layers import only what the import law allows': importRules,
  'the clock is read only where it has its home': wallClock,
  'what a task may have written is opened with care': untrustedFiles,
  'folders that others have filled are deleted beside the daemon': untrustedTrees,
  'every door bounds its connections': boundedServers,
  'no variable switches off the check of a node': checkedPeers,
  'no time that another machine told keeps a list from being shown': shownTimes,
  'tests assert no measured time': timedTests,
  'tests have the same random inputs in every run': committedSeeds,
  'nothing is thrown away that may go wrong unheard': droppedPromises,
  'no promise can reject while something else is awaited': lateAwaits,
  'every cast says why it is true': casts,
  'exports of core, ports and operations are documented': docComments,
  'lines fit a screen': lineLength,
  'nothing is left unfinished': leftoverMarks,
  'no file names the machine or the registry it was written with': leaks,
  'scripts can be run, other files cannot, none is large': fileModes,
  'nothing lies at the root that nobody put there': rootEntries,
  'the changelog has the form of Keep a Changelog': changelog,
  'the lock file is complete for every platform': lockFile,
  'generated docs are up to date': generatedDocs,
};

const files = repositoryFiles();
for (const [sentence, rule] of Object.entries(rules)) {
  test(sentence, async () => {
    const findings = await rule(files);
    const lines = findings.map(({ path, line, message }) => `${path}:${line}: ${message}`);
    if (lines.length > 0) assert.fail(`\n${lines.join('\n')}\n`);
  });
}
