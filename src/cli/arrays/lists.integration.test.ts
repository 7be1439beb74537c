/** Tests how `muster map` reads lists and sheets as people save them. */
import assert from 'node:assert/strict';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { splitWords } from '../../lib/command-text.ts';
import { runCliToCompletion } from '../testing.ts';

const directory = await mkdtemp(join(tmpdir(), 'lists-'));
after(() => rm(directory, { recursive: true }));

/** Runs `map --dry-run`. In the command line, `@` is a file with the given content. */
async function dryRun(line: string, content: string | Buffer) {
  const file = join(directory, 'list');
  await writeFile(file, content);
  const words = (splitWords(line) ?? []).map((word) => (word === '@' ? file : word));
  return await runCliToCompletion(['map', '--dry-run', ...words], { home: directory });
}

async function assertCommands(line: string, content: string | Buffer, expected: string) {
  const { stdout, stderr } = await dryRun(line, content);
  assert.equal(stdout, expected, `${JSON.stringify(String(content))}: ${stderr}`);
}

test('line ends, byte order marks and empty lines are not items', async () => {
  for (const content of [
    'a\r\nb\r\n',
    'a\rb',
    '\uFEFFa\nb\n\n',
    '\na\n \nb\n',
    Buffer.from('\uFEFFa\r\nb\r\n', 'utf16le'),
  ])
    await assertCommands('echo :::: @', content, 'echo a\necho b\n');
  await assertCommands("echo ::: 'a\r' 'b\r'", '', 'echo a\necho b\n');
});

test('--null and paired lists keep every item', async () => {
  await assertCommands('--null echo :::: @', 'a\r\0\0', "echo 'a\r'\necho ''\n");
  await assertCommands('echo ::: 1 2 ::::+ @', '\nb\n', "echo 1 ''\necho 2 b\n");
});

test('a sheet gives the same commands with every separator', async () => {
  for (const content of [
    'name,dose mg,file\n"Ridge, east","1,5",a/b.fq\nMarsh,,c.fq\n',
    '\uFEFFname;dose mg;file\r\nRidge, east;1,5;a/b.fq\r\nMarsh;;c.fq\r\n;;\r\n',
    'sep=;\n"name";"dose mg";"file"\n"Ridge, east";"1,5";a/b.fq\n\nMarsh;;c.fq',
    'name\tdose mg\tfile\nRidge, east\t1,5\ta/b.fq\nMarsh\t\tc.fq\n',
    ',File, Dose mg, Name\n0, a/b.fq, "1,5", "Ridge, east"\n1, c.fq, , Marsh\n',
  ]) {
    await assertCommands(
      "--csv --header : 'echo {name} {dose mg} {file/.} ${name} { name }' :::: @",
      content,
      "echo 'Ridge, east' '1,5' b ${name} { name }\necho Marsh '' c ${name} { name }\n",
    );
  }
});

test('names count the columns of every list, and --header needs no value', async () => {
  const line = "--header --csv --colsep ';' echo {seed} {b} :::: @ ::: seed 7";
  await assertCommands(line, 'a;b\n1,5;"x\r\n""y"""\n', `echo 7 'x\n"y"'\n`);
});

test('a header alone splits at tabs', async () => {
  await assertCommands('--header : echo {b} {a} :::: @', 'a\tb\n1,5\t2\n', "echo 2 '1,5'\n");
});

test('a list that could be misread is rejected with its cause', async () => {
  const sheet = '--csv --header echo {a} :::: @';
  for (const [line, content, message] of [
    [sheet, 'a,b\n1,2\n\n3,4,5\n', /line 4 of .*list has 3 columns, but line 1 has 2/],
    [sheet, 'Samples\na;b\n1;2\n', /line 1 of .* has one column[^]*title/],
    [sheet, 'Samples;;\n;;\na;b;c\n1;2;3\n', /line 1 of .* has one column, but line 3 has 3/],
    [sheet, 'Samples,May\na,b\n1,2\n', /\{a\} matches no column in line 1[^]*Samples, May/],
    [sheet, 'a,a\n1,2\n', /\{a\} matches several columns/],
    [sheet, 'a,b\n1,"2\n', /not valid CSV[^]*line 2/],
    ['--csv echo :::: @', 's1;1,5\ns2;2,5\n', /ambiguous[^]*--colsep ',' or --colsep ';'/],
    ['--colsep , echo :::: @', 'a,b\n"c,d",e\n', /line 2 of .* has 3 columns[^]*--csv/],
    ['echo :::: @', Buffer.from('Zürich', 'latin1'), /list is not valid UTF-8/],
    ['echo :::: @', 'y\n'.repeat(1_000_001), /more than 1000000 items/],
    ['--csv echo :::: @', ','.repeat(5_000_001), /more than 5000000 cells/],
    ['echo :::: /dev/zero', '', /too large[^]*64 MiB/],
  ] as const) {
    const { code, stdout, stderr } = await dryRun(line, content);
    assert.deepEqual([code, stdout], [2, ''], line);
    assert.match(stderr, message);
  }
});
