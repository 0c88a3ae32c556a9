/* --- further functions: peers --- */
