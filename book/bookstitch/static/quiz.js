// Makes a quiz (quiz.py) answerable. Choosing an answer copies its explanation from the key.
// The mark is "right" or "tried". The browser keeps it under the book's address, "quiz/" and the quiz's hash.
customElements.get("bookstitch-quiz") || customElements.define("bookstitch-quiz", class extends HTMLElement {
  static made = 0;

  connectedCallback() {
    if (this.quiz) return;
    const quiz = this.quiz = this.closest(".quiz"), id = `quiz-part-${this.constructor.made++}`;
    const make = (name, className, fields) => Object.assign(document.createElement(name), {className}, fields);
    // A copy of a quiz arrives with dead controls.
    for (const old of quiz.querySelectorAll(".quiz-letter, .quiz-feedback, .quiz-mark")) old.remove();
    quiz.querySelectorAll(".quiz-answers > li").forEach((answer, index) => {
      const letter = String.fromCharCode(65 + index);
      const button = make("button", "quiz-letter", {type: "button", textContent: letter, id: `${id}-${letter}`});
      const words = make("div", "", {id: `${button.id}-words`}), feedback = make("div", "quiz-feedback", {ariaLive: "polite"});
      button.setAttribute("aria-labelledby", `${button.id} ${words.id}`);
      words.append(...answer.childNodes);
      answer.append(button, words, feedback);
      delete answer.dataset.chosen;
      answer.onclick = ({target}) => {
        if (answer.dataset.chosen || target.closest("a, button:not(.quiz-letter)")) return;
        const right = letter === this.dataset.right, why = this.explanation(index, right);
        answer.dataset.chosen = right ? "right" : "wrong";
        feedback.append(make("p", "quiz-verdict", {textContent: right ? "Right." : "Not quite."}), ...why);
        if (quiz.dataset.mark !== "right") this.keep(right ? "right" : "tried");
      };
    });
    this.mark = quiz.querySelector(".quiz-title").appendChild(make("span", "quiz-mark"));
    quiz.role = "group";
    quiz.setAttribute("aria-labelledby", quiz.querySelector(".quiz-question").id ||= id);
    quiz.classList.add("quiz-on");
    const book = document.documentElement.dataset.content_root ?? "/";
    this.place = `${URL.canParse(book, location) ? new URL(book, location) : book}quiz/${this.dataset.quiz}`;
    try { this.show(localStorage.getItem(this.place)); } catch { this.show(null); }
  }

  explanation(index, right) {
    const pointer = this.quiz.querySelector(".quiz-pointer a");
    const key = pointer ? document.getElementById(pointer.hash.slice(1)) : this.quiz.querySelector(".quiz-key");
    const copy = key.querySelector("ol").children[index].cloneNode(true);
    for (const part of copy.querySelectorAll("[id]:not(svg *)")) part.removeAttribute("id");
    for (const dead of copy.querySelectorAll(".copybtn")) dead.remove();
    return right && copy.textContent.trim() === "Right." ? [] : copy.childNodes;
  }

  keep(mark) {
    this.show(mark);
    // Without storage, the mark lasts as long as the page.
    try { localStorage.setItem(this.place, mark); } catch {}
  }

  show(mark) {
    this.quiz.dataset.mark = mark ?? "";
    this.mark.textContent = mark === "right" ? "\u2713 Answered" : mark === "tried" ? "Tried" : "";
  }
});
