// An account whose balance is a decimal string. Concurrent changes add up exactly.
import { Decimal } from 'decimal.js'

type Account = { balance: string }

const Money = Decimal.clone({ precision: 1000 })

export const merge: Dynamo.Merge<Account> = (accounts, { ancestor, isNew }) => {
  const balances = accounts.map(account => account.balance)
  const balance = ancestor || isNew
    ? Money.sum(...balances).minus(ancestor?.balance ?? 0).toFixed()
    : balances.reduce((a, b) => Money.sub(a, b).isZero() ? greatest([a, b]) : Money.sub(a, b).isPositive() ? a : b)
  return mergeFields(accounts, ancestor, { balance })
}

export const update: Dynamo.Update<Account, { add: string }> = (account, op) =>
  ({ ...account, balance: Money.add(account?.balance ?? 0, op.add).toFixed() })

export const samples: Account[] = [{ balance: '0.1' }, { balance: '19.99' }, { balance: '-5' }]
export const operations = [{ add: '0.2' }, { add: '-1.05' }]
