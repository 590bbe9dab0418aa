// Settings of the user's own win over the factory's.
const FACTORY = '{"theme":"light","font":12}'

export const merge3 = (base, older, newer) => JSON.stringify(newer.prefs) === FACTORY ? { ...newer, prefs: older.prefs } : newer
