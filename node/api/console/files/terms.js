// The nodes word their advice for the command line and the API. This names the console's controls instead.

/** @type {[RegExp, string][]} */
const advice = [
  [/"dynamo keyspace update ([\w-]+) --ancestors" switches them on/g, 'the setting “Ancestors” of $1 switches them on'],
  [/run "dynamo keyspace update ([\w-]+) --ancestors"/g, 'switch on “Ancestors” in the settings of $1'],
  [/raise the limit with "dynamo keyspace update"/g, 'raise “Quota per node” in the settings of the keyspace'],
  [/add nodes with "dynamo cluster join"/g, 'choose “Add a node” on the page Overview'],
  [/decommission it with "dynamo cluster leave \S+"/g, 'choose “Decommission…”'],
  [/"dynamo keyspace list" shows the existing ones, and .* adds one/g, 'the page Keyspaces lists and creates them'],
  [/select the earlier one with --generation/g, 'then choose “Undelete” for the earlier one'],
  [/use --accept-data-loss/g, 'choose “Undelete anyway”'],
  [/--accept-data-loss \(\?accept_data_loss=true\)/g, '“Accept the loss of data”'],
  [/(upload it|repeat) with --check (off|samples)( \(in the API, check=samples\))?/g, 'activate it anyway'],
  [/repeat the upload with "--check warn" \(in the API, check=warn\)/g, 'activate it anyway'],
  [/, also with --renew/g, ''],
  [/ \(check=(samples|warn activates it anyway)\)/g, ''],
  [/read them with at/g, 'choose “View” to see them'],
  // The console has no control for these, so they get their command.
  [/--discard-data \(\?discard_data=true\)/g, 'the command "dynamo cluster join --discard-data"'],
  [/uploaded with --retry/g, 'uploaded with the command "dynamo resolver upload --retry"'],
];

/** @param {string} message */
export const inConsoleTerms = (message) => advice.reduce((text, [from, to]) => text.replace(from, to), message);
