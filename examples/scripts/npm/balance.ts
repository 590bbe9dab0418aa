// An account whose balance is a decimal string. Concurrent changes add up exactly.
import { Decimal } from 'decimal.js'

type Account = { balance: string }

const Money = Decimal.clone({ precision: 1000 })

// Clients can send any JSON, and Decimal also accepts "NaN" and "1e1000000". Throwing refuses the value.
function amount(text: unknown): string {
  if (typeof text !== 'string' || !/^-?\d{1,100}(\.\d{1,100})?$/.test(text)) throw new Error('an amount must be a decimal string')
  return text
}

export const merge: Dynamo.Merge<Account> = (accounts, { ancestor, isNew }) => {
  const balances = accounts.map(account => amount(account.balance))
  const balance = ancestor || isNew
    ? Money.sum(...balances).minus(ancestor?.balance ?? 0).toFixed()
    : balances.reduce((a, b) => Money.sub(a, b).isZero() ? greatest([a, b]) : Money.sub(a, b).isPositive() ? a : b)
  return mergeFields(accounts, ancestor, { balance })
}

export const update: Dynamo.Update<Account, { add: string }> = (account, op) =>
  ({ ...account, balance: amount(Money.add(amount(account?.balance ?? '0'), amount(op.add)).toFixed()) })

export const samples: Account[] = [{ balance: '0.1' }, { balance: '19.99' }, { balance: '-5' }]
export const operations = [{ add: '0.2' }, { add: '-1.05' }]
