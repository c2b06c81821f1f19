package coord

// Jobs: a call is a claim on the lock with the job's name, which ends with a report. The rules are
// in client/docs/jobs.md.

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"
)

const runsPerPageMax = 256

// A Run is one attempt at a run of a job. It guards the writes that get the work's context.
type Run struct {
	lock *Lock
	info RunInfo
}

// ID returns the RunID, or with Window the one that the cluster has given the run.
func (r *Run) ID() string { return r.info.ID }

// Key is the same for all attempts of the run: an idempotency key for other systems.
func (r *Run) Key() string { return r.info.Key }

// Attempt counts from 1.
func (r *Run) Attempt() int { return r.info.Attempts }

// Token returns the fencing token, as that of a Lock.
func (r *Run) Token() uint64 { return r.lock.token }

func (r *Run) guard() string { return r.lock.guard() }
func (r *Run) broken()       { r.lock.broken() }

// RunID names the run of RunOnce, for example by a date or a version.
func RunID(id string) LockOption { return func(c *claim) { c.more["id"] = blob(id) } }

// Window makes RunOnce belong to the latest run if that began within this time, and else to a new one.
func Window(length time.Duration) LockOption {
	return func(c *claim) { c.more["window"] = formatDuration(length) }
}

// ExpectEvery makes the job overdue if no run is done for that long. With 0 it never is.
func ExpectEvery(period time.Duration) LockOption {
	return func(c *claim) { c.more["expect_every"] = formatDuration(period) }
}

// NoRetry allows the run no second attempt. After a failed one, its callers get ErrRunFailed.
func NoRetry() LockOption { return func(c *claim) { c.more["no_retry"] = true } }

// MaxTime ends the context of RunOnce's work after this time. The lock stays held until the work
// returns. The attempt has then failed, and the error matches ErrDeadlineExceeded.
func MaxTime(limit time.Duration) LockOption { return func(c *claim) { c.maxTime = &limit } }

// RunOnce calls work unless the job's run is done, and waits while another caller attempts it. It
// needs RunID or Window, and also takes Wait, MaxTime, TTL, Delay and Unguarded. The error is nil
// only if the run is done, and ran reports whether by this call.
//
// An error or a panic of the work fails the attempt, and reaches the caller. The work's context ends
// with ctx and at a loss. The work must then return, and even nil does not make the run done.
func (c *Client) RunOnce(ctx context.Context, name string, work func(context.Context, *Run) error, options ...LockOption) (ran bool, err error) {
	call := &jobCall{name: name}
	lock, err := c.acquire(ctx, claim{kind: "lock", names: []string{name}, more: arguments{}, job: call}, options)
	if call.run.Outcome == "done" {
		return false, nil
	} else if err != nil {
		return false, err
	}
	run := &Run{lock, call.run}
	finish := func(failure error) error { return lock.end(func() *Error { return run.report(ctx, failure) }) }
	defer finish(errors.New("the work has panicked, or ended its goroutine")) // only the first call counts
	err = run.perform(ctx, work)
	if err == nil && ctx.Err() != nil {
		err = contextError(ctx, nil)
	}
	recorded := finish(err)
	if err == nil {
		return recorded == nil, recorded
	} else if errors.Is(recorded, ErrLockLost) {
		return false, &shutdownError{err, recorded}
	}
	return false, err
}

// perform calls the work within its MaxTime.
func (r *Run) perform(caller context.Context, work func(context.Context, *Run) error) (err error) {
	working, limit := r.lock.Context(), r.lock.claim.maxTime
	if limit != nil {
		limited, cancel := context.WithTimeout(r.lock.ctx, *limit)
		defer cancel()
		defer r.lock.stop() // first, or cancel would end the writes in flight
		working = holdContext{limited, r.lock.session, r.lock.hold}
	}
	if working.Err() == nil {
		err = work(working, r)
	}
	if limit == nil || working.Err() != context.DeadlineExceeded || caller.Err() != nil {
		return err
	}
	late := newError(ErrDeadlineExceeded, "the attempt at the job %q took more than %v", r.lock.claim.names[0], *limit)
	if late.cause = context.DeadlineExceeded; err != nil {
		return &shutdownError{err, late}
	}
	return late
}

// impliesNoWork reports whether a caller that gets this code would assume that its work has not run.
func impliesNoWork(code Code) bool {
	return code == ErrUnauthenticated || code == ErrPermissionDenied || code == ErrOverloaded ||
		code == ErrQuotaExceeded || code == ErrStorageFull
}

// The report has no number, so that a repetition gets its result after the session has ended. An
// outage does not count against the TTL, so it can still prevent a second attempt much later.
func (r *Run) report(caller context.Context, failure error) *Error {
	s, wanted := r.lock.session, r.lock.claim
	c := s.client
	query := arguments{"name": wanted.names[0], "session": s.id, "token": r.lock.token, "id": r.info.ID, "outcome": "done"}
	if failure != nil {
		query["outcome"], query["reason"] = "failed", fmt.Sprintf("%.256s", failure)
	}
	for began, outcome := time.Now(), NotApplied; ; {
		ctx, cancel := context.WithTimeout(c.background, c.config.Timeout)
		put := &request{method: http.MethodPut, path: "jobs/", query: query, timers: claimTimers}
		err := c.send(ctx, put, nil)
		if cancel(); err == nil {
			c.pool.put(s)
			return nil
		} else if failure != nil && put.repeated {
			outcome = Unknown // a recorded failure is refused too, once the next attempt has begun
		} else if err.Code.isVerdict() {
			outcome, err.cause = NotApplied, ErrLockLost
		} else if err.Outcome != NotApplied {
			outcome = Unknown
		}
		// Without a login the session expires, unlike in an outage.
		overdue := time.Since(began) > s.ttl && (err.Code == ErrUnauthenticated || (wanted.wait != nil && time.Since(began) > *wanted.wait))
		if failure != nil || overdue || !c.mayPass(err) || !sleep(caller, repeatPause) {
			c.pool.withdraw(s, wanted)
			if failure == nil && impliesNoWork(err.Code) {
				err.Code, err.cause = ErrLockNotHeld, ErrLockLost
			}
			err.Outcome, err.Message = outcome, fmt.Sprintf("cannot record the outcome of the job %q, whose work has run: %s", wanted.names[0], err.Message)
			return err
		}
	}
}

// A jobCall is one call of RunOnce, over all its requests and sessions.
type jobCall struct {
	name string
	run  RunInfo // from the latest response; its ID keeps later requests with that run
}

// An elapsed prints the time since then, so each attempt of a request has its own value.
type elapsed time.Time

func (e elapsed) String() string { return formatDuration(time.Since(time.Time(e))) }

func (j *jobCall) query(began time.Time) arguments {
	if j.run.ID != "" {
		return arguments{"resume": j.run.ID}
	}
	return arguments{"elapsed": elapsed(began)}
}

// update ends the wait with an error if no attempt may follow, also if the run is done.
func (j *jobCall) update(run RunInfo) *Error {
	if j.run = run; run.Outcome == "done" || (run.NoRetry && (run.Outcome == "failed" || run.Outcome == "lost")) {
		return newError(ErrRunFailed, "the run %q of the job %q has the outcome %s, and may have no second attempt", run.ID, j.name, run.Outcome)
	}
	return nil
}

// A JobInfo is a job and its latest runs.
type JobInfo struct {
	Name                     string
	Running, Failed, Overdue bool
	LastDone                 time.Time `json:"last_done"`
	ExpectEvery              time.Duration
	RunCount                 int       `json:"run_count"`
	Runs                     []RunInfo // newest first
}

// A RunInfo is a run that a job remembers.
type RunInfo struct {
	ID, Key  string
	Outcome  string // "pending", "running", "done", "failed" or "lost"
	Attempts int
	NoRetry  bool      `json:"no_retry"`
	Started  time.Time // of the first attempt; the rest is about the last
	Ended    time.Time
	Host     string
	PID      int
	Reason   string
}

// JobInfo returns a job with at most that many runs, or ErrLockNotFound.
func (c *Client) JobInfo(ctx context.Context, name string, runs int) (JobInfo, error) {
	var earlier []runResponse
	for query := (arguments{"name": name}); ; {
		var page jobResponse
		query["limit"] = clamp(runs-len(earlier), 1, runsPerPageMax)
		if err := c.call(ctx, &request{method: http.MethodGet, path: "jobs/", query: query}, &page); err != nil {
			return JobInfo{}, err
		}
		if page.Runs = append(earlier, page.Runs...); !page.More || len(page.Runs) >= runs {
			return page.info(), nil
		}
		earlier, query["cursor"] = page.Runs, page.Cursor
	}
}

// Jobs returns the jobs whose names have the prefix, each with only its latest run.
func (c *Client) Jobs(ctx context.Context, prefix string) (jobs []JobInfo, err error) {
	for query := (arguments{"prefix": prefix}); ; {
		var page struct {
			Jobs   []jobResponse
			More   bool
			Cursor string
		}
		if err := c.call(ctx, &request{method: http.MethodGet, path: "jobs", query: query}, &page); err != nil {
			return nil, err
		}
		for _, job := range page.Jobs {
			jobs = append(jobs, job.info())
		}
		if query["cursor"] = page.Cursor; !page.More {
			return jobs, nil
		}
	}
}

// ForgetRun lets a run happen again. It is for administrators, and fails with ErrLockBusy while the run has callers.
func (c *Client) ForgetRun(ctx context.Context, name, id string) error {
	return asError(c.call(ctx, &request{method: http.MethodDelete, path: "jobs/", query: arguments{"name": name, "id": id}}, nil))
}

// ForgetJob is ForgetRun for the job and all its runs.
func (c *Client) ForgetJob(ctx context.Context, name string) error {
	return asError(c.call(ctx, &request{method: http.MethodDelete, path: "jobs/", query: arguments{"name": name, "all": true}}, nil))
}

type jobResponse struct {
	JobInfo
	Name          blob
	ExpectEveryMs int64 `json:"expect_every_ms"`
	Runs          []runResponse
	More          bool
	Cursor        string
}

func (r jobResponse) info() JobInfo {
	job := r.JobInfo
	job.Name, job.ExpectEvery = string(r.Name), time.Duration(r.ExpectEveryMs)*time.Millisecond
	for _, run := range r.Runs {
		job.Runs = append(job.Runs, run.info())
	}
	return job
}

type runResponse struct {
	RunInfo
	ID, Host, Reason blob
}

func (r runResponse) info() RunInfo {
	run := r.RunInfo
	run.ID, run.Host, run.Reason = string(r.ID), string(r.Host), string(r.Reason)
	return run
}
