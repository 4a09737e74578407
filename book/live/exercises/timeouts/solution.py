from durable.cluster.membership.tuning import Tuning

tuning = Tuning(interval_s=0.3, suspect_timeout_s=1.0)
