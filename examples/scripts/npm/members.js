// A group with a list of member names. Members that either side removed stay removed.
import _ from 'lodash'

export function merge(groups, { ancestor }) {
  const lists = _.map(groups, 'members')
  if (!lists.every(list => list.every(_.isString))) throw new Error('members must be strings')
  const removed = _.difference(ancestor?.members, _.intersection(...lists))
  return mergeFields(groups, ancestor, { members: _.difference(_.union(...lists), removed).sort() })
}

export const samples = [{ members: ['ann', 'bob'] }, { members: ['bob', 'cy'] }, { members: [] }]
