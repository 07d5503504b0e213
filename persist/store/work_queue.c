#include "persist/store/work_queue.h"

#include <assert.h>

#include "core/locks.h"

void work_queue_init(struct work_queue *queue, const struct store_settings *settings) {
    *queue = (struct work_queue){.requests_max = settings->requests_max, .clock = settings->clock, .ready = settings->ready,
                                 .ready_arg = settings->ready_arg};
    lock_init(&queue->lock, LOCK_STORE_QUEUE);
    pthread_cond_init(&queue->work, NULL);
    store_queue_init(&queue->waiting);
    store_queue_init(&queue->answered);
}

void work_queue_fini(struct work_queue *queue) {
    assert(!queue->waiting.first);
    pthread_cond_destroy(&queue->work);
    pthread_mutex_destroy(&queue->lock);
}

enum status work_queue_submit(struct work_queue *queue, struct store_request *request) {
    request->since_us = queue->clock.now(queue->clock.self).mono_us;
    pthread_mutex_lock(&queue->lock);
    bool taken = !queue->closed && queue->requests < queue->requests_max;
    if (taken) {
        queue->requests++;
        store_queue_put(&queue->waiting, request);
        pthread_cond_signal(&queue->work);
    }
    pthread_mutex_unlock(&queue->lock);
    return taken ? STATUS_OK : STATUS_ERR_BUSY;
}

struct store_request *work_queue_poll(struct work_queue *queue) {
    pthread_mutex_lock(&queue->lock);
    struct store_request *request = store_queue_take(&queue->answered);
    if (request) queue->requests--;
    pthread_mutex_unlock(&queue->lock);
    return request;
}

struct store_request *work_queue_take(struct work_queue *queue) {
    pthread_mutex_lock(&queue->lock);
    struct store_request *request = store_queue_take(&queue->waiting);
    pthread_mutex_unlock(&queue->lock);
    return request;
}

struct store_request *work_queue_take_expired(struct work_queue *queue, int64_t before_us) {
    pthread_mutex_lock(&queue->lock);
    struct store_request *first = queue->waiting.first;
    struct store_request *late = first && first->since_us < before_us ? store_queue_take(&queue->waiting) : NULL;
    pthread_mutex_unlock(&queue->lock);
    return late;
}

struct store_request *work_queue_wait(struct work_queue *queue) {
    pthread_mutex_lock(&queue->lock);
    while (!queue->waiting.first && !queue->closed) pthread_cond_wait(&queue->work, &queue->lock);
    struct store_request *request = store_queue_take(&queue->waiting);
    pthread_mutex_unlock(&queue->lock);
    return request;
}

void work_queue_answer(struct work_queue *queue, struct store_request *request) {
    pthread_mutex_lock(&queue->lock);
    bool first = !queue->answered.first;
    store_queue_put(&queue->answered, request);
    pthread_mutex_unlock(&queue->lock);
    if (first && queue->ready) queue->ready(queue->ready_arg);
}

void work_queue_close(struct work_queue *queue) {
    pthread_mutex_lock(&queue->lock);
    queue->closed = true;
    pthread_cond_broadcast(&queue->work);
    for (struct store_request *r; (r = store_queue_take(&queue->waiting));) {
        store_answer(r, STORE_TRANSIENT, "the store was closed");
        store_queue_put(&queue->answered, r);
    }
    pthread_mutex_unlock(&queue->lock);
}
