/* A model of linearizable reads while the leader and the voters change, for the model checker Spin.
 * write-path.md explains the protocol. ".ci/run model" checks the model, as does this command:
 *
 *   spin -a reads.pml && gcc -O2 -DSAFETY -DNOREDUCE -o pan pan.c && ./pan -E
 *
 * The model has two assertions:
 *
 *   staleRead  A round returned an index below that of an entry committed before the read arrived.
 *   lostEntry  Two leaders committed different entries at one index.
 *
 * A reader waits until it has applied its round's index, so the two together make it linearizable.
 *
 * Each of these options of spin takes a shortcut from the table in write-path.md:
 *
 *   -DOWN_VOTERS    A direct round counts the reader's own list of voters.
 *   -DOLD_RESPONSE  A round counts a response from before the read arrived.
 *   -DUNCONFIRMED   The leader returns an unconfirmed index for methodReadIndex.
 *   -DUNSTARTED     The leader responds before it has committed an entry in its term.
 *   -DLATER_VOTERS  The leader does not check its term again after it has read its voters.
 *   -DNO_RECOMMIT   A leader changes the voters without first committing its configuration again.
 *
 * Messages are facts that only accumulate, so they may be lost, late, repeated or reordered. Every
 * member may be the reader, and may use every kind of round. The model omits snapshots, lost data,
 * a second candidate in one term, and the sharing of rounds between reads.
 */

/* The bounds of the search. The language has no loop over choices, so N <= 5 and TERMS <= 3. */
#ifndef N
#define N 3 /* members, of which any number are voters at first */
#endif
#ifndef TERMS
#define TERMS 2
#endif
#ifndef CHANGES
#define CHANGES 2 /* promotions and demotions; adding or removing a non-voter affects no quorum */
#endif
#ifndef WRITES
#define WRITES 1 /* entries other than configurations and the first of each term */
#endif
#define LEN (2 * TERMS - 1 + CHANGES + WRITES)

/* A set of members is a bit mask. */
#define BIT(n) (1 << (n))
#define HAS(s, n) (((s) >> (n)) & 1)
#define COUNT(s) (HAS(s, 0) + HAS(s, 1) + HAS(s, 2) + HAS(s, 3) + HAS(s, 4))
#define QUORUM(s, of) (2 * COUNT((s) & (of)) > COUNT(of))

/* An entry has a term. A configuration also has voters, which are empty in other entries. */
#define ENTRY(t, s) ((t) * 32 + (s))
#define TERM(e) ((e) / 32)
#define VOTERS(e) ((e) % 32)

/* The state of each term. */
#define CAMPAIGNING 1
#define LEADING 2
#define ENDED 3
byte state[TERMS + 1];
byte owner[TERMS + 1];  /* its candidate or leader */
byte votes[TERMS + 1];
byte voters[TERMS + 1]; /* the configuration that its owner uses */
byte commit[TERMS + 1]; /* its leader's commit index */
byte sent[TERMS + 1];   /* the length of its log, whose last entry the leader may not have stored */
byte firstAt[TERMS + 1];  /* the index of its first entry */
byte configAt[TERMS + 1]; /* the index of its last configuration, or 0 */
byte logs[(TERMS + 1) * (LEN + 1)], acks[(TERMS + 1) * N];
#define LOG(t, i) logs[(t) * (LEN + 1) + (i)]
#define ACKED(t, n) acks[(t) * N + (n)]
#define STARTED(t) (TERM(LOG(t, commit[t])) == (t))

/* The state of each member. By Raft's Log Matching Property, a member's log is a prefix of the log
 * of its last entry's term. */
byte term[N], lastTerm[N], size[N];
byte stored[N];   /* the last configuration in its log */
byte unstored[N]; /* a configuration that it failed to store as the leader, or 0 */
#define LAST(n) (lastTerm[n] * 32 + size[n])
#define OWNS(n, s) (owner[term[n]] == (n) && state[term[n]] == (s))
/* hashicorp/raft uses an unstored configuration until it stores one of a later term. */
#define CONFIG(n) VOTERS((TERM(unstored[n]) >= TERM(stored[n]) -> unstored[n] : stored[n]))

byte terms, changes, writes;        /* how many have begun */
byte chosenTerm = 1, chosenLen = 1; /* the longest log that any leader has committed */

/* One read at a time, whose round goes to the leader of readTerm. */
#define IDLE 0
#define ARRIVED 1
#define HAS_INDEX 2
#define HAS_VOTERS 3
byte phase, readTerm, readIndex, readVoters;
byte mustSee; /* chosenLen when the read arrived */
/* The members that have been in each term since the read arrived. Any of them may have reported
 * that term, before or after the leader's response. */
byte reported[TERMS + 1];

bit staleRead, lostEntry;
hidden byte i, k; /* temporary values within one step */

#ifdef OLD_RESPONSE
#define RECORDS(t) true
#else
#define RECORDS(t) (phase != IDLE && readTerm == (t))
#endif

/* Member n stops campaigning or leading. */
inline resign(n) {
  if
  :: owner[term[n]] == n ->
     state[term[n]] = ENDED; votes[term[n]] = 0; voters[term[n]] = 0; commit[term[n]] = 0;
     for (k : 0 .. N - 1) { ACKED(term[n], k) = 0 };
     firstAt[term[n]] = 0; configAt[term[n]] = 0
  :: else
  fi
}

/* Member n stores term t, which is not below its own. */
inline enter(n, t) {
  if :: t > term[n] -> resign(n); term[n] = t :: else fi;
  if :: RECORDS(t) -> reported[t] = reported[t] | BIT(n) :: else fi
}

/* Member n replaces its log with the first entries of the log of term t. */
inline store(n, t, length) {
  size[n] = length; lastTerm[n] = TERM(LOG(t, size[n]));
  for (k : 1 .. size[n]) { if :: VOTERS(LOG(t, k)) -> stored[n] = LOG(t, k) :: else fi };
  if :: state[t] == LEADING && lastTerm[n] == t -> ACKED(t, n) = size[n] :: else fi
}

/* The leader of term t appends an entry, which followers can receive from now on. */
inline append(t, s) { sent[t]++; LOG(t, sent[t]) = ENTRY(t, s) }

inline serveRead() {
  staleRead = readIndex < mustSee; assert(!staleRead);
  reported[readTerm] = 0; phase = IDLE; readTerm = 0; readIndex = 0; readVoters = 0; mustSee = 0
}

/* In the following steps, "me" is the member that acts, and "now" is its term. */
#define me _pid
#define now term[_pid]

/* A voter compares only terms and logs, whatever its own configuration is (rpcFilter). */
#define VOTE(t) :: d_step { t <= terms && now <= t && state[t] == CAMPAIGNING && \
    HAS(voters[t] & ~votes[t], me) && LAST(owner[t]) >= LAST(me) -> \
    enter(me, t); votes[t] = votes[t] | BIT(me) }

/* A follower stores the first entry that it lacks, and deletes the entries that conflict. */
#define FOLLOW(t) :: d_step { t <= terms && now <= t && owner[t] != me && sent[t] > 0 && \
    (size[me] < sent[t] || LOG(lastTerm[me], sent[t]) != LOG(t, sent[t])) -> \
    enter(me, t); i = 1; \
    do :: i <= size[me] && LOG(lastTerm[me], i) == LOG(t, i) -> i++ :: else -> break od; \
    store(me, t, i) }

/* Raft's main loop is between two operations, and the leader has not committed its demotion. */
#define READY (OWNS(me, LEADING) && sent[now] == size[me] && voters[now] == CONFIG(me) && \
    (HAS(voters[now], me) || !STABLE))
/* The leader has committed its latest configuration: no later entry is a configuration. */
#define STABLE (configAt[now] <= commit[now])

#ifdef NO_RECOMMIT
#define RECOMMITTED true
#else
#define RECOMMITTED (configAt[now] > 0)
#endif

/* The leader stores a configuration before it sends it, and begins to use it in a later step. */
inline configure(s) { append(now, s); configAt[now] = sent[now]; store(me, now, sent[now]) }

/* The leader promotes or demotes member n, which may be itself. If it fails to store the entry, it
 * steps down, but keeps the configuration. */
#define MAY_CHANGE(n) (n < N && changes < CHANGES && READY && STARTED(now) && RECOMMITTED && \
    STABLE && voters[now] != BIT(n))
#define CHANGE(n) \
  :: d_step { MAY_CHANGE(n) -> changes++; configure(voters[now] ^ BIT(n)) } \
  :: d_step { MAY_CHANGE(n) -> changes++; unstored[me] = ENTRY(now, voters[now] ^ BIT(n)); \
       resign(me) }

/* The next entry that the leader can commit is the first of its term, or follows its commit index.
 * The leader counts only the voters in its configuration, and must have stored the entry. */
#define NEXT (STARTED(now) -> commit[now] + 1 : firstAt[now])
#define ACK(n) (n < N && ACKED(now, n % N) >= NEXT -> BIT(n) : 0)
#define ACKS (ACK(0) | ACK(1) | ACK(2) | ACK(3) | ACK(4))

/* engine.leaderTerm returns readTerm. */
#ifdef UNSTARTED
#define SERVES (now == readTerm && OWNS(me, LEADING))
#else
#define SERVES (now == readTerm && OWNS(me, LEADING) && STARTED(now))
#endif

/* A read arrives. A commit index only grows, so the search skips the reads that are certain to get
 * a sufficient one. */
#define ARRIVE(t) :: d_step { t <= terms && me == 0 && phase == IDLE && state[t] != ENDED && \
    commit[t] < chosenLen -> \
    for (k : 0 .. N - 1) { if :: term[k] == t -> reported[t] = reported[t] | BIT(k) :: else fi }; \
    phase = ARRIVED; readTerm = t; mustSee = chosenLen }

/* At first, member 0 leads term 1, and all members have its committed configuration. */
inline form(s) {
  terms = 1; state[1] = LEADING; voters[1] = s; append(1, s);
  for (i : 0 .. N - 1) { enter(i, 1); store(i, 1, 1) };
  commit[1] = 1; firstAt[1] = 1; configAt[1] = 1
}
#define FORM(count) :: d_step { count <= N && me == 0 && now == 0 -> form(BIT(count) - 1) }

active [N] proctype member() {
  do
  FORM(1) FORM(2) FORM(3) FORM(4) FORM(5)

  /* Elections. A new leader knows no more than the initial commit index. */
  :: d_step { terms < TERMS && HAS(CONFIG(me), me) ->
       terms++; enter(me, terms);
       state[now] = CAMPAIGNING; owner[now] = me; voters[now] = CONFIG(me); votes[now] = BIT(me) }
  VOTE(2) FOLLOW(1) FOLLOW(2)
#if TERMS > 2
  VOTE(3) FOLLOW(3)
#endif
  :: d_step { OWNS(me, CAMPAIGNING) && QUORUM(votes[now], voters[now]) ->
       state[now] = LEADING; votes[now] = 0; commit[now] = 1;
       for (k : 1 .. size[me]) { LOG(now, k) = LOG(lastTerm[me], k) };
       sent[now] = size[me]; append(now, 0); firstAt[now] = sent[now] }

  /* Replication. The leader sends a write before it stores it, and may step down in between. */
  :: d_step { READY && writes < WRITES -> writes++; append(now, 0) }
  :: d_step { OWNS(me, LEADING) && sent[now] > size[me] -> store(me, now, sent[now]) }
  :: d_step { OWNS(me, LEADING) && size[me] >= NEXT && QUORUM(ACKS, voters[now]) ->
       commit[now] = NEXT;
       i = (commit[now] < chosenLen -> commit[now] : chosenLen);
       lostEntry = LOG(now, i) != LOG(chosenTerm, i); assert(!lostEntry);
       if :: commit[now] > chosenLen -> chosenTerm = now; chosenLen = commit[now] :: else fi }

  /* Membership. members.recommitConfig precedes the changes of each term. */
  :: d_step { READY && STARTED(now) && !RECOMMITTED -> configure(voters[now]) }
  CHANGE(0) CHANGE(1) CHANGE(2) CHANGE(3) CHANGE(4)
  :: d_step { OWNS(me, LEADING) && voters[now] != CONFIG(me) -> voters[now] = CONFIG(me) }
  :: d_step { unstored[me] -> unstored[me] = 0; resign(me) } /* a restart */

  /* Every kind of round begins with the leader reading its commit index, and then its voters. */
  ARRIVE(1) ARRIVE(2) ARRIVE(3)
  /* A member learns of the term from a heartbeat. Other heartbeats would only disable steps. */
  :: d_step { phase != IDLE && now < readTerm -> enter(me, readTerm) }
  :: d_step { phase == ARRIVED && SERVES && commit[now] < mustSee ->
       phase = HAS_INDEX; readIndex = commit[now] }
  :: d_step { phase == HAS_INDEX && SERVES -> phase = HAS_VOTERS; readVoters = voters[now] }
#ifdef LATER_VOTERS
  :: d_step { phase == HAS_INDEX && owner[readTerm] == me ->
       phase = HAS_VOTERS; readVoters = CONFIG(me) }
#endif

  /* A direct round (directRound.count). The leader's own round (readIndex.confirm) is the special
   * case in which all terms are reported after the leader has read its voters. */
#ifdef OWN_VOTERS
  :: d_step { phase == HAS_VOTERS && QUORUM(reported[readTerm], CONFIG(me)) -> serveRead() }
#else
  :: d_step { phase == HAS_VOTERS && QUORUM(reported[readTerm], readVoters) -> serveRead() }
#endif
  /* The reader's request confirms the term (readIndex.confirmByRequest). */
  :: d_step { phase == HAS_VOTERS && me != owner[readTerm] && HAS(reported[readTerm], me) &&
       HAS(readVoters, me) && HAS(readVoters, owner[readTerm]) && COUNT(readVoters) <= 3 ->
       serveRead() }
#ifdef UNCONFIRMED
  :: d_step { phase == HAS_VOTERS -> serveRead() }
#endif
  od
}
